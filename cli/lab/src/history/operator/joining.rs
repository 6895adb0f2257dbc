//! Gives up early on a member that the steps of a file's `[join]` do not bring back.

use std::time::Duration;

use quorate_ops::clock::{ms_of, span};

use super::super::page::Page;
use super::super::violation::{Checked, Part, Violation};
use super::Operator;

/// The least time that a member gets to take part, from the decision of its rejoin.
const JOIN_MIN: Duration = Duration::from_secs(30);

impl Operator<'_, '_> {
    /// Returns the member whose rejoin by a file's steps is under way, unless a fault has struck it.
    fn joining<'p>(&self, page: &'p Page) -> Option<&'p str> {
        let is_judged = self.testbed.subject.file().is_some() && self.testbed.interrupted.is_none();
        let rejoin =
            page.decision().filter(|it| is_judged && Part::of(&it.kind) == Some(Part::Join))?;
        rejoin.target.rsplit([':', '/']).next()
    }

    /// Fails if the member that is being rejoined has had its time. An agent waits much longer, because
    /// a real member may have a large copy to make.
    pub(super) fn check_join(&mut self, page: &Page) -> Checked {
        let Some(member) = self.joining(page) else { return Ok(()) };
        let subject = format!("rejoin {}", page.token());
        if page.participates(member) {
            self.waits.remove(&subject);
            return Ok(());
        }
        // The first start shows how slow this system and this machine are. Consul's leader may
        // take a minute to notice a new server, and then promotes it ten seconds later.
        let limit = JOIN_MIN.max(self.limit / 2).max(self.testbed.deployed_in * 2);
        if !self.has_waited(&subject, limit) {
            return Ok(());
        }
        let (lab, mut others) = (&self.testbed.lab, self.testbed.running());
        others.retain(|host| lab.member(*host) != Some(member));
        let mut lines = vec![format!(
            "{member} does not participate {} after its rejoin began; if it is only slow, raise --within",
            span(ms_of(limit))
        )];
        if let Some(host) = lab.host_of(member) {
            let survivor = self.testbed.writer(&others);
            lines.extend(survivor.and_then(|survivor| lab.failing_join_step(host, survivor)));
            lines.extend(lab.member_log(host));
        }
        Err(Violation { part: Some(Part::Join), ..self.stuck(lines.join("\n")) })
    }
}
