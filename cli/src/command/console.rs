//! The terminal as the console of the runner.

use std::time::Duration;

use quorate_ops::failure::Failure;
use quorate_ops::guide::console::{Aside, Console, Output, Pending};
use quorate_ops::session::{Options, Session};
use quorate_proto::pb::v1::DecisionRef;

use super::charter;
use super::parse::typed_words;
use super::proposal::{wait_for, wait_for_outcome};
use crate::env::Env;
use crate::exit::Exit;
use crate::output::View as _;
use crate::view::recover::PlanView;
use crate::{confirm, view};

impl Console for Env {
    fn options(&self) -> Options {
        Env::options(self)
    }

    fn typed_words(&self) -> Vec<String> {
        typed_words().collect()
    }

    fn off_until_armed(&self) -> &[String] {
        &self.global.off_until_armed
    }

    fn is_nested(&self) -> bool {
        self.printer.is_nested()
    }

    fn can_ask(&self) -> bool {
        confirm::can_ask()
    }

    fn ask(&self, question: &str) -> Result<String, Failure> {
        confirm::ask(question)
    }

    fn say(&self, line: &str) {
        self.printer.say(line);
    }

    fn explain(&self, line: &str) {
        self.printer.explain(line);
    }

    fn show(&self, aside: Aside<'_>) {
        let mut paper = self.printer.aside();
        match aside {
            Aside::Preflight(preflight) => view::draw_preflight(&mut paper, preflight),
            Aside::Cost(cost) => view::draw_cost(&mut paper, cost),
            Aside::Screen { heading, facts } => {
                view::guided::draw_screen(&mut paper, heading, facts)
            }
            Aside::Amendment { old, new } => return charter::explain(old, new, self),
            Aside::Declaration { summary, steps, survivor, why } => {
                summary.iter().for_each(|line| paper.line(line));
                steps.iter().for_each(|step| step.draw(&mut paper));
                let has_alternative = summary.len() > 1 || !steps.is_empty();
                let lead = if has_alternative { "Otherwise " } else { "" };
                paper.heading(format_args!("{lead}{survivor} goes on as the survivor"));
                why.lines().for_each(|line| paper.line(line));
            }
        }
        self.printer.explain_page(paper);
    }

    fn print(&self, output: Output<'_>) -> Result<(), Failure> {
        match output {
            Output::Opened(view) => self.printer.print(view),
            Output::Voted(view) => self.printer.print(view),
            Output::Proposal(view) => self.printer.print(view),
            Output::Report(view) => self.printer.print(view),
            Output::Start(view) => self.printer.print(view),
            Output::Verified(view) => self.printer.print(view),
            Output::Plan(plan) => self.printer.print(&PlanView::of(plan).guided()),
        }
    }

    fn follow<'a>(
        &'a self,
        session: &'a Session,
        id: &'a str,
        limit: Duration,
    ) -> Pending<'a, Exit> {
        Box::pin(wait_for(session, id, limit, self))
    }

    fn follow_decision<'a>(
        &'a self,
        session: &'a Session,
        of: DecisionRef,
        limit: Duration,
    ) -> Pending<'a, Exit> {
        Box::pin(wait_for_outcome(session, of, limit, self))
    }
}
