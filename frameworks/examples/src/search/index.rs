//! A full-text index of paragraphs. Pure.

use std::collections::{BTreeSet, HashMap};

use serde::{Deserialize, Serialize};

/// Finds the paragraph that fits a query best.
pub(super) struct Index {
    paragraphs: Vec<Paragraph>,
    /// The paragraphs with each word, by number.
    words: HashMap<String, Vec<usize>>,
}

/// A paragraph of a text.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Paragraph {
    /// Name of the text.
    pub(super) file: String,
    /// First line, counted from 1.
    pub(super) line: usize,
    pub(super) text: String,
}

impl Index {
    /// Creates the index of texts with names.
    pub(super) fn new(texts: Vec<(String, String)>) -> Index {
        let paragraphs: Vec<_> =
            texts.iter().flat_map(|(file, text)| paragraphs(file, text)).collect();
        let mut index: HashMap<String, Vec<usize>> = HashMap::new();
        for (number, paragraph) in paragraphs.iter().enumerate() {
            for word in words(&paragraph.text) {
                index.entry(word).or_default().push(number);
            }
        }
        Index { paragraphs, words: index }
    }

    /// Returns the paragraph that has the most words of the query, where rare words count more. Of
    /// equal ones, it is the shortest. `None`: no paragraph has any of the words.
    pub(super) fn best(&self, query: &str) -> Option<&Paragraph> {
        let mut scores: HashMap<usize, f64> = HashMap::new();
        for found in words(query).iter().filter_map(|word| self.words.get(word)) {
            let rarity = 1.0 + (self.paragraphs.len() as f64 / found.len() as f64).ln();
            for number in found {
                *scores.entry(*number).or_default() += rarity;
            }
        }
        let length = |number: &usize| self.paragraphs[*number].text.len();
        let best = scores.iter().max_by(|(a, of_a), (b, of_b)| {
            let shorter = || length(b).cmp(&length(a)).then(b.cmp(a));
            of_a.total_cmp(of_b).then_with(shorter)
        });
        best.map(|(number, _)| &self.paragraphs[*number])
    }
}

/// Returns the different words of a text, in lower case.
fn words(text: &str) -> BTreeSet<String> {
    text.split(|c: char| !c.is_alphanumeric())
        .filter(|word| !word.is_empty())
        .map(str::to_lowercase)
        .collect()
}

/// Splits a text at its empty lines.
fn paragraphs(file: &str, text: &str) -> Vec<Paragraph> {
    let mut paragraphs: Vec<Paragraph> = Vec::new();
    let mut is_new = true;
    for (number, line) in text.lines().map(str::trim).enumerate() {
        match paragraphs.last_mut() {
            _ if line.is_empty() => {}
            Some(last) if !is_new => last.text = format!("{} {line}", last.text),
            _ => paragraphs.push(Paragraph {
                file: file.to_owned(),
                line: number + 1,
                text: line.to_owned(),
            }),
        }
        is_new = line.is_empty();
    }
    paragraphs
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paragraph_with_the_rarest_words_is_found() {
        let birds =
            "The crow.\n\nThe heron eats\nthe fish.\n\n\nThe heron and the stork eat the frog.\n";
        let texts = [("birds", birds), ("fish", "The trout.\n")];
        let index = Index::new(texts.map(|(a, b)| (a.to_owned(), b.to_owned())).into());
        let found = |query| index.best(query).map(|found| (found.file.as_str(), found.line));
        assert_eq!(found("the HERON"), Some(("birds", 3)));
        assert_eq!(found("a heron, a stork?"), Some(("birds", 7)));
        assert_eq!(found("trout"), Some(("fish", 1)));
        assert_eq!(found("whale"), None);
        assert_eq!(index.best("heron fish").unwrap().text, "The heron eats the fish.");
    }
}
