//! Draws the CPUs that each framework used over time, with partitions and on a shared cluster.

use svg::Document;
use svg::node::element::{Group, Line, Polygon, Rectangle, Text};

use super::sharing::{Measured, capacity, names};

/// Size of the picture, in units of SVG.
const WIDTH: f64 = 860.0;
const HEIGHT: f64 = 560.0;
/// Height of each of the two charts, and their vertical positions.
const CHART: f64 = 180.0;
const TOPS: [f64; 2] = [60.0, 320.0];
/// Margins left and right of the charts.
const LEFT: f64 = 60.0;
const RIGHT: f64 = 130.0;
/// Colours that colour-blind people can distinguish (Okabe and Ito).
const COLOURS: [&str; 3] = ["#0072b2", "#e69f00", "#009e73"];

/// Returns the picture as SVG.
pub(super) fn draw(apart: &Measured, shared: &Measured) -> String {
    let longest = apart.span.max(shared.span).max(1.0);
    let mut picture = Document::new()
        .set("viewBox", (0, 0, WIDTH as i32, HEIGHT as i32))
        .set("font-family", "Helvetica, Arial, sans-serif")
        .set("font-size", 13)
        .add(rectangle("white", 0.0, 0.0, WIDTH, HEIGHT));
    let charts = [("Static partitions", apart), ("One cluster, shared", shared)];
    for ((title, measured), top) in charts.into_iter().zip(TOPS) {
        picture = picture.add(chart(title, measured, longest, top));
    }
    for (index, name) in names().iter().enumerate() {
        let (x, y) = (WIDTH - RIGHT + 20.0, TOPS[0] + 20.0 * index as f64);
        picture = picture.add(rectangle(COLOURS[index], x, y, 12.0, 12.0)).add(label(
            x + 18.0,
            y + 11.0,
            "start",
            name,
        ));
    }
    picture.to_string()
}

/// Draws one chart: the used CPUs of each framework, stacked, below a line for the capacity.
fn chart(title: &str, measured: &Measured, longest: f64, top: f64) -> Group {
    let width = WIDTH - LEFT - RIGHT;
    let x = |at: f64| LEFT + width * (at / longest).min(1.0);
    let y = |cpus: f64| top + CHART * (1.0 - cpus / capacity());
    let share = 100.0 * measured.utilisation;
    let title = format!("{title}: done after {:.1} s, {share:.0} % in use", measured.span);
    let mut group = Group::new().add(label(LEFT, top - 14.0, "start", &title));
    for (index, colour) in COLOURS.iter().enumerate() {
        let below = |cpus: &[f64]| cpus.iter().take(index).sum::<f64>();
        let above = |cpus: &[f64]| cpus.iter().take(index + 1).sum::<f64>();
        // The upper edge from left to right, then the lower edge back, in steps.
        let mut edge = Vec::new();
        let ends = measured.samples.iter().skip(1).map(|sample| sample.at);
        let steps: Vec<_> = measured.samples.iter().zip(ends.chain([measured.span])).collect();
        for (sample, end) in &steps {
            let height = y(above(&sample.cpus));
            edge.extend([(x(sample.at), height), (x(*end), height)]);
        }
        for (sample, end) in steps.iter().rev() {
            let height = y(below(&sample.cpus));
            edge.extend([(x(*end), height), (x(sample.at), height)]);
        }
        let points: Vec<String> = edge.iter().map(|(x, y)| format!("{x:.1},{y:.1}")).collect();
        let area = Polygon::new().set("points", points.join(" ")).set("fill", *colour);
        group = group.add(area);
    }
    group = group
        .add(line((x(0.0), y(capacity())), (x(longest), y(capacity())), "5 4"))
        .add(line((x(0.0), y(0.0)), (x(longest), y(0.0)), "none"))
        .add(label(LEFT - 8.0, y(capacity()) + 4.0, "end", &format!("{} cpus", capacity())))
        .add(label(LEFT - 8.0, y(0.0) + 4.0, "end", "0"));
    for second in (0..=longest as u32).step_by(5) {
        let at = x(second.into());
        group = group.add(label(at, y(0.0) + 18.0, "middle", &format!("{second} s")));
    }
    group
}

fn rectangle(colour: &str, x: f64, y: f64, width: f64, height: f64) -> Rectangle {
    let rectangle = Rectangle::new().set("fill", colour).set("x", x).set("y", y);
    rectangle.set("width", width).set("height", height)
}

fn line(from: (f64, f64), to: (f64, f64), dashes: &str) -> Line {
    let line = Line::new().set("x1", from.0).set("y1", from.1);
    let line = line.set("x2", to.0).set("y2", to.1);
    line.set("stroke", "#444").set("stroke-dasharray", dashes)
}

fn label(x: f64, y: f64, anchor: &str, text: &str) -> Text {
    Text::new(text).set("x", x).set("y", y).set("text-anchor", anchor)
}

#[cfg(test)]
mod tests {
    use super::super::sharing::Sample;
    use super::*;

    #[test]
    fn chart_has_two_areas_for_each_framework() {
        let sample = |at| Sample { at, cpus: vec![4.0, 2.0, 0.0] };
        let measured = Measured {
            took: vec![1.0; 3],
            span: 2.0,
            utilisation: 0.5,
            samples: vec![sample(0.0), sample(1.0)],
        };
        let picture = draw(&measured, &measured);
        assert_eq!(picture.matches("<polygon").count(), 6);
        assert!(picture.contains("50 % in use"));
    }
}
