//! Finds bytes from which a value comes back unchanged.

use std::collections::{HashMap, HashSet};

use crate::compare::{Change, Compared, Difference, Rule, compare};
use crate::error::{Cause, Error};
use crate::token::{Form, NIL, PREFIX, SOME, Token};
use crate::tree::{Edit, Node, digest};
use crate::writer::{self, Value, Writer};
use crate::{Decoder, repair};

/// Decides about a field that its type requires and never writes: one with `skip_serializing` and without `default`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Purpose {
    /// The value is refused.
    Stored,
    /// The field is left out, so only a receiver whose type does not require it accepts the message.
    Arguments,
    /// The field is sent empty.
    Reply,
}

/// The ways to write a value, in the order in which they are tried.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Style {
    Compact,
    Readable,
    /// Readable, with texts as keys and lists for bytes. For types that rely on the data model of JSON.
    LikeJson,
}

impl Style {
    fn form(self) -> Form {
        if self == Style::Compact { Form::Compact } else { Form::Readable }
    }
}

pub(crate) fn encode(
    value: &dyn Value,
    decoder: Decoder<'_>,
    purpose: Purpose,
) -> Result<Vec<u8>, Error> {
    find(value, decoder, purpose).map(|found| found.bytes)
}

pub(crate) fn find(
    value: &dyn Value,
    decoder: Decoder<'_>,
    purpose: Purpose,
) -> Result<Found, Error> {
    let plain = match writer::plain(value, Form::Compact) {
        Ok(plain)
            if !plain.has_some
                && decoder(&plain.bytes)
                    .is_ok_and(|copy| is_same(value, &plain, &*copy, writer::plain)) =>
        {
            return Ok(Found { bytes: plain.bytes, unread: 0, is_lossy: false });
        }
        Ok(plain) => plain,
        Err(error) => writer::plain(value, Form::Readable).map_err(|_| error)?,
    };
    let in_style = |style| search(value, decoder, purpose, style);
    let compact = match in_style(Style::Compact) {
        Ok(found) if found.unread == 0 || !plain.depends_on_form.get() => return Ok(found),
        compact => compact,
    };
    let error = match (compact, in_style(Style::Readable)) {
        // A field that hides its errors looks like one that is not read, but may accept the other form.
        (Ok(compact), Ok(readable)) if readable.unread < compact.unread => {
            return Ok(readable);
        }
        (Ok(found), _) | (_, Ok(found)) => return Ok(found),
        (_, Err(error)) => error,
    };
    match (in_style(Style::LikeJson), error.0.cause) {
        (Ok(found), _) => Ok(found),
        (Err(_), Cause::MissingField(_)) if purpose == Purpose::Arguments => {
            Ok(Found { bytes: plain.bytes, unread: 0, is_lossy: false })
        }
        (Err(_), _) => Err(error),
    }
}

/// Returns true if `decoded` is certainly the same as `value`, which `write` has turned into `plain`. This is the usual
/// case.
pub(crate) fn is_same(
    value: &dyn Value,
    plain: &Writer,
    decoded: &dyn Value,
    write: impl Fn(&dyn Value, Form) -> Result<Writer, Error>,
) -> bool {
    let is_equal = |original: &Writer, form| {
        write(decoded, form).is_ok_and(|copy| {
            copy.types == original.types
                && (copy.bytes == original.bytes || digest(&copy.bytes) == digest(&original.bytes))
        })
    };
    // The readable form can show more, such as the scope of an IPv6 address.
    is_equal(plain, Form::Compact)
        && (!plain.depends_on_form.get()
            || write(value, Form::Readable)
                .is_ok_and(|readable| is_equal(&readable, Form::Readable)))
}

pub(crate) struct Found {
    pub(crate) bytes: Vec<u8>,
    /// See [`Compared::unread`].
    unread: usize,
    /// True if the decoded copy lacks the value of a field that its type does not read.
    pub(crate) is_lossy: bool,
}

/// The adjustments to the bytes of one value. Nodes are identified by their offsets.
struct Candidate<'a> {
    root: Node<'a>,
    style: Style,
    decoder: Decoder<'a>,
    /// Names of the missing fields that may be written empty. `None`: all.
    may_fill: Option<&'a [&'static str]>,
    /// Fields that are `None` and are left out, because their type reads nil as something else.
    omitted: HashSet<usize>,
    /// Nils that need prefixes for `Some`, with their number.
    marked: HashMap<usize, usize>,
}

/// Adjusts the bytes of one style until the value comes back, or no adjustment is left.
fn search(
    value: &dyn Value,
    decoder: Decoder<'_>,
    purpose: Purpose,
    style: Style,
) -> Result<Found, Error> {
    let written = writer::annotated(value, style.form())?;
    let mut candidate = Candidate::new(&written, style, decoder, purpose)?;
    loop {
        let (bytes, decoded) = candidate.decode(None);
        let decoded = match decoded {
            Ok(decoded) => decoded,
            Err(error) => {
                // Locating an error takes many attempts, and most errors of the compact form are not reported.
                let is_reported = style == Style::Readable || !written.depends_on_form.get();
                let error =
                    if is_reported { repair::located(error, &bytes, decoder) } else { error };
                if candidate.omit_rejected(&bytes, &error) {
                    continue;
                }
                return Err(error);
            }
        };
        let Compared { differences, unread, unread_and_omitted } = candidate.compare(&*decoded)?;
        if candidate.adjust(&differences) {
            continue;
        }
        refuse(differences)?;
        let other = if style == Style::Compact { Style::Readable } else { Style::Compact };
        // The probes for unread fields only work in a form that the type can decode.
        if unread == 0
            && let Ok(written) = writer::annotated(value, other.form())
        {
            refuse(
                Candidate::new(&written, other, decoder, purpose)?.compare(&*decoded)?.differences,
            )?;
        }
        return Ok(Found { bytes, unread, is_lossy: unread > 0 || unread_and_omitted });
    }
}

/// Fails with the first difference.
fn refuse(differences: Vec<Difference>) -> Result<(), Error> {
    let Some(Difference { path, change, .. }) = differences.into_iter().next() else {
        return Ok(());
    };
    let (Change::Altered(text) | Change::Lost(text)) = change;
    Err(Error::other(&text).within(&path))
}

impl<'a> Candidate<'a> {
    fn new(
        written: &'a Writer,
        style: Style,
        decoder: Decoder<'a>,
        purpose: Purpose,
    ) -> Result<Candidate<'a>, Error> {
        let may_fill = (purpose != Purpose::Reply).then_some(&written.skipped[..]);
        Ok(Candidate {
            root: Node::parse(&written.bytes)?,
            style,
            decoder,
            may_fill,
            omitted: HashSet::new(),
            marked: HashMap::new(),
        })
    }

    /// Returns the adjusted bytes, and the result of decoding them. `probe` replaces the node at an offset.
    fn decode(
        &self,
        probe: Option<(usize, &[u8])>,
    ) -> (Vec<u8>, Result<Box<dyn Value + 'a>, Error>) {
        let is_like_json = self.style == Style::LikeJson;
        let maps = self.root.walk().take_while(|_| is_like_json);
        let keys: HashSet<_> =
            maps.flat_map(|place| place.node.entries()).map(|[key, _]| key.offset).collect();
        let mut bytes = self.root.edited(&|node| match (node.token, probe) {
            (_, Some((offset, probe))) if offset == node.offset => Edit::Replace(probe.to_vec()),
            (Token::Nil, _) if self.omitted.contains(&node.offset) => Edit::Remove,
            (Token::Nil, _) => {
                let somes = self.marked.get(&node.offset).copied().unwrap_or(0);
                Edit::Replace([[PREFIX, SOME].repeat(somes), vec![NIL]].concat())
            }
            (Token::Unsigned(_) | Token::Signed(_) | Token::Bool(_), _)
                if keys.contains(&node.offset) =>
            {
                Edit::Replace(Token::Text(node.name().as_bytes()).to_bytes())
            }
            (Token::Bytes(bytes), _) if is_like_json && !crate::json::is_wide_number(node) => {
                let mut list = Token::List(bytes.len()).to_bytes();
                bytes.iter().for_each(|byte| Token::Unsigned((*byte).into()).write(&mut list));
                Edit::Replace(list)
            }
            _ => Edit::Keep,
        });
        if self.style != Style::Compact || !self.marked.is_empty() {
            bytes = self.style.form().prefixed(&bytes);
        }
        let may_fill = &mut |name| self.may_fill.is_none_or(|names| names.contains(&name));
        let decoded = repair::decode_filled(&mut bytes, self.decoder, may_fill);
        (bytes, decoded)
    }

    fn compare(&self, decoded: &dyn Value) -> Result<Compared, Error> {
        let form = self.style.form();
        let recode =
            |offset, probe: &[u8]| writer::annotated(&*self.decode(Some((offset, probe))).1?, form);
        compare(&self.root, &writer::annotated(decoded, form)?, Rule::RoundTrip, &recode)
    }

    /// Adjusts the nils that came back with another number of `Some`. Returns false if that changes nothing.
    fn adjust(&mut self, differences: &[Difference]) -> bool {
        let earlier = self.omitted.len() + self.marked.len();
        for Difference { range, somes, .. } in differences {
            match *somes {
                Some((before, after)) if before > after => {
                    self.marked.entry(range.start).or_insert(before - after);
                }
                Some((0, 1..)) => self.omitted.extend([range.start]),
                _ => {}
            }
        }
        self.omitted.len() + self.marked.len() > earlier
    }

    /// Leaves out the fields with the name of one whose type has rejected nil. Returns false if that changes nothing.
    fn omit_rejected(&mut self, bytes: &[u8], error: &Error) -> bool {
        let Ok(rejected) = Node::parse(bytes) else { return false };
        let Some(rejected) =
            rejected.place_of(error).filter(|place| place.node.token == Token::Nil)
        else {
            return false;
        };
        let earlier = self.omitted.len();
        let same = self
            .root
            .walk()
            .filter(|place| (place.key, place.depth) == (rejected.key, rejected.depth));
        self.omitted.extend(
            same.filter(|place| place.node.somes() == Some(0)).map(|place| place.node.offset),
        );
        self.omitted.len() > earlier
    }
}
