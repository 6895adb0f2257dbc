//! Views of the reports of `declare-dead` and `system start`.

use quorate_ops::advice::start::Part;
use quorate_ops::guide::report::{Next, Place, Report, StartView};
use quorate_proto::cost::LOSS_LABEL;

use crate::output::{Paper, Tone, View, wrap};

/// The width of a screen's values, which with their labels fit into 100 columns.
const VALUE_WIDTH: usize = 80;

/// Draws the facts before an answer, without those that are empty.
pub(crate) fn draw_screen(paper: &mut Paper, heading: &str, facts: &[(&str, String)]) {
    let mut rows = Vec::new();
    for (label, text) in facts.iter().filter(|(_, text)| !text.is_empty()) {
        let is_grave = ["must be off", LOSS_LABEL, "warning"].contains(label);
        for (index, line) in wrap(text, VALUE_WIDTH).into_iter().enumerate() {
            let line = if is_grave { paper.tone(Tone::Warn, line) } else { line };
            rows.push((if index == 0 { *label } else { "" }, line));
        }
    }
    paper.heading(heading);
    paper.facts(&rows);
}

fn place(next: &Next) -> String {
    match (next.on, next.name.as_deref()) {
        (Place::Operator, Some(name)) => format!("On {name}'s machine"),
        (Place::Operator, None) => "On an operator's machine".to_owned(),
        (Place::Survivor, _) => "As root on each surviving coordinator's host".to_owned(),
        (Place::Host, Some(name)) => format!("On the host of {name}"),
        (Place::Host, None) => "On a dead member's old host".to_owned(),
        (Place::NewHost, Some(name)) => format!("On the new host of {name}"),
        (Place::NewHost, None) => "On each new host".to_owned(),
    }
}

impl View for Next {
    fn draw(&self, paper: &mut Paper) {
        paper.heading(place(self));
        self.why.lines().for_each(|line| paper.line(line));
        paper.line(format_args!("  {}", self.command));
    }
}

impl View for Report {
    fn draw(&self, paper: &mut Paper) {
        self.summary.lines().for_each(|line| paper.line(line));
        self.next.iter().for_each(|next| next.draw(paper));
        if self.waits {
            paper.heading("Leave this running: it goes on by itself. If it stops, run it again.");
        }
    }
}

impl View for StartView {
    fn draw(&self, paper: &mut Paper) {
        paper.line(&self.summary);
        let row = |one: &Part| {
            let read = if one.from_disk { "stopped disk" } else { "last reading" };
            let part = match &one.why {
                Some(why) if one.returns => format!("rejoins, with its data set aside: {why}"),
                Some(why) => format!("stays out until it rejoins: {why}"),
                None => one.part.replace('-', " "),
            };
            let position = one.position.clone().unwrap_or_else(|| "unknown".to_owned());
            vec![one.member.clone(), position, read.to_owned(), part]
        };
        if !self.members.is_empty() {
            let rows = self.members.iter().map(row).collect();
            paper.table(&["member", "position", "from", "part"], rows);
        }
        self.proposal.iter().for_each(|id| paper.facts(&[("proposal", id.clone())]));
        if !self.votes.is_empty() {
            paper.line("It needs another operator's approval:");
        }
        self.votes.iter().for_each(|vote| paper.line(format_args!("  {vote}")));
        let mut said = "";
        for step in &self.next {
            if std::mem::replace(&mut said, &step.why) != step.why {
                paper.line(&step.why);
            }
            paper.line(format_args!("  {}", step.command));
        }
    }
}
