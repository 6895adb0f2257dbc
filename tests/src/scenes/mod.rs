//! Scenes: short courses of events, each around a few guards of the product, played in a moment.
//!
//! The simulation finds what nobody has thought of, at the price of minutes. A scene goes straight to
//! where a guard stands: an agent on yesterday's disk, a gate that has heard nothing, a coordinator with
//! another's log. What runs is the product's code, one seed decides what chance decides, and the judges
//! are the same: [`invariants`](crate::invariants). In reading order:
//!
//! * [`court`]: the judges. [`council`], [`people`]: decision machines without a network, and everybody
//!   who signs for them. [`desk`], [`crew`]: a real agent before such a council. [`assembly`]: real
//!   coordinators on a simulated network.
//! * One file for each of [`ALL`], or for two.

pub mod assembly;
mod candidates;
pub mod council;
pub mod court;
pub mod crew;
pub mod desk;
pub mod people;

mod blind_spot;
mod by_address;
mod cached_heads;
mod crash;
mod cut_off;
mod debate;
mod disks;
mod fast_clocks;
mod fence;
mod forgery;
mod funeral;
mod gates;
mod homecoming;
mod lagging;
mod late_undo;
mod late_vote;
mod lone_signer;
mod no_show;
mod offline;
mod relapse;
mod removed;
mod returning;
mod rush;
mod second_thoughts;
mod shortcuts;
mod twin;
mod wrong_clocks;

use crate::seed::Seed;

/// A short course of events.
#[derive(Debug, Clone, Copy)]
pub struct Scene {
    /// Its name.
    pub name: &'static str,
    /// What happens.
    pub plot: &'static str,
    play: fn(Seed) -> Vec<String>,
}

const fn scene(name: &'static str, plot: &'static str, play: fn(Seed) -> Vec<String>) -> Scene {
    Scene { name, plot, play }
}

/// All of them.
pub const ALL: [Scene; 36] = [
    scene("debate", "everybody proposes, votes, vetoes and reports at once", debate::play),
    scene("rush", "everything is approved at once, and the budget alone says no", rush::play),
    scene("rush-and-reset", "the same, across resets of the log's time", rush::across_resets),
    scene("forgery", "a leader puts votes into the log that nobody signed", forgery::play),
    scene("funeral", "members are declared dead, one lives on, and one comes back", funeral::play),
    scene(
        "no-show",
        "executors fall silent, and the leader asks to cancel everything",
        no_show::play,
    ),
    scene(
        "lagging",
        "a survivor lags, and its preflight is missing, too bad or forged",
        lagging::play,
    ),
    scene(
        "blind-spot",
        "a member that a cut report leaves out is listed as dead",
        blind_spot::play,
    ),
    scene(
        "candidates",
        "view changes go from one validator to the next, and one does harm",
        candidates::play,
    ),
    scene("relapse", "a restart does harm, and the next one is approved at once", relapse::play),
    scene("lone-signer", "one coordinator certifies what the others do not", lone_signer::play),
    scene(
        "removed",
        "a removed coordinator claims to lead, and an agent reports on another cluster",
        removed::play,
    ),
    scene("fence", "an agent is handed old orders that its journal has forgotten", fence::play),
    scene(
        "late-undo",
        "an agent's ban ends while it is cut off and another one acts",
        late_undo::play,
    ),
    scene("returning", "an agent returns after bans, some of which have ended", returning::play),
    scene("by-address", "members are banned one by one, by their addresses", by_address::play),
    scene("crash", "an agent is killed in the middle of its work, again and again", crash::play),
    scene("twin", "an agent's disk is copied after its claim, and takes its place", twin::play),
    scene("one-word", "the same, and a lying coordinator calls the claim free", twin::lied_to),
    scene("power-loss", "a coordinator's power goes after an answer", disks::power_loss),
    scene("cut-off", "the leader is cut off from the others, and people ask it", cut_off::play),
    scene("fast-clocks", "the clocks of the leader and of an agent are ahead", fast_clocks::play),
    scene(
        "clock-step",
        "all wall clocks step an hour or a year ahead, and back",
        wrong_clocks::step,
    ),
    scene(
        "time-reset",
        "the log is dated ahead, and operators reset its time",
        wrong_clocks::reset,
    ),
    scene("late-vote", "a voter equivocates while the audit runs", late_vote::play),
    scene("other-log", "a coordinator's log is replaced by another one", disks::other_log),
    scene("homecoming", "a readmitted member's first start command runs", homecoming::play),
    scene("gates", "every member starts again after a declaration", gates::play),
    scene(
        "one-stop",
        "one of the dead has a signed stop, another a cached head",
        cached_heads::one_stop,
    ),
    scene(
        "late-certificate",
        "a declaration is certified late, and a gate is cut off",
        cached_heads::late_certificate,
    ),
    scene(
        "former-age",
        "max-age is shortened, and a gate knows only the former charter",
        cached_heads::former_age,
    ),
    scene(
        "shortcuts",
        "proposals claim exemptions and majorities that they do not have",
        shortcuts::play,
    ),
    scene(
        "statements",
        "gates collect peer statements while a declaration is made",
        offline::statements,
    ),
    scene(
        "newcomer",
        "a member that the others have not heard of is to be the survivor",
        offline::newcomer,
    ),
    scene("permits", "operators are asked for a permit for a dead member", offline::permits),
    scene("second-thoughts", "a validator changes its mind after a restart", second_thoughts::play),
];

impl Scene {
    /// The scene of that name.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        ALL.into_iter().find(|scene| scene.name == name)
    }

    /// Plays it with this seed, and answers which guarantees were broken.
    #[must_use]
    pub fn play(&self, seed: u64) -> Vec<String> {
        (self.play)(Seed::fixed(seed))
    }
}
