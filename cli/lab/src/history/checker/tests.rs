use super::*;

const LIMIT: u64 = 1_000;

fn write(key: u64, member: &str, began: u64) -> Write {
    Write {
        key,
        member: member.to_owned(),
        host: format!("host of {member}"),
        began,
        ended: began + 5,
    }
}

fn declaration(survivor: &str, accepts: &str, started: u64, effect: Effect) -> Action {
    let others = ["n1", "n2", "n3"].into_iter().filter(|it| *it != survivor);
    Action {
        name: "decision 1.1 (declare-dead)".to_owned(),
        accepts: Claim::read(accepts, None),
        survivor: Some(survivor.to_owned()),
        bars: others.map(str::to_owned).collect(),
        admits: None,
        resumes: false,
        signed: None,
        keeps_copy: false,
        rewinds: false,
        started,
        outcome: Some((effect, started + 20)),
    }
}

fn rejoin(member: &str, started: u64) -> Action {
    Action {
        name: "decision 1.2 (readmit)".to_owned(),
        accepts: None,
        survivor: None,
        bars: Vec::new(),
        admits: Some(member.to_owned()),
        resumes: false,
        signed: None,
        keeps_copy: false,
        rewinds: false,
        started,
        outcome: Some((Effect::Effective, started + 20)),
    }
}

fn period(began: u64, at: u64, keys: &[u64]) -> Period {
    let served = Served { at, keys: keys.iter().copied().collect(), others: BTreeMap::new() };
    Period {
        began,
        was_interrupted: false,
        is_restore: false,
        copies: BTreeMap::new(),
        reported: None,
        was_promised: true,
        end: Ok(served),
    }
}

/// n1 misses the writes 2 and 3, and survives a declaration that announces them. Then n2 rejoins.
fn recovery() -> Records {
    let writes = [(1, "n1", 10), (2, "n2", 20), (3, "n3", 30), (4, "n1", 130), (5, "n2", 230)];
    let mut period = period(50, 300, &[1, 4, 5]);
    period.copies.insert("n1".to_owned(), [1].into());
    period.reported = Some(40);
    period.end.as_mut().unwrap().others.insert("n2".to_owned(), [1, 4, 5].into());
    Records {
        writes: writes.map(|(key, member, began)| write(key, member, began)).into(),
        actions: vec![declaration("n1", "2+unknown", 100, Effect::Effective), rejoin("n2", 200)],
        periods: vec![period],
        disk_changes: Vec::new(),
    }
}

fn served(records: &mut Records) -> &mut Served {
    records.periods[0].end.as_mut().unwrap()
}

#[track_caller]
fn assert_violates(requirement: Requirement, cause: &str, change: impl FnOnce(&mut Records)) {
    let mut records = recovery();
    change(&mut records);
    let violation = check(&records, LIMIT).unwrap_err();
    assert_eq!(violation.requirement, requirement, "{}", violation.cause);
    assert!(violation.cause.contains(cause), "{}", violation.cause);
}

#[test]
fn a_recovery_within_its_announced_loss_passes() {
    assert_eq!(check(&recovery(), LIMIT), Ok(()));
}

#[test]
fn a_write_on_a_dead_member_is_a_second_writer() {
    assert_violates(Requirement::OneWriter, "n3 on host of n3 acknowledged write 6 after", |it| {
        it.writes.push(write(6, "n3", 400));
    });
}

#[test]
fn a_lost_write_beside_the_new_writer_is_a_second_writer() {
    assert_violates(Requirement::OneWriter, "two writers: n2 on its former host", |it| {
        it.writes.push(Write { host: "its former host".to_owned(), ..write(6, "n2", 250) });
    });
}

#[test]
fn two_writers_are_found_without_any_decision() {
    assert_violates(Requirement::OneWriter, "two writers", |it| {
        it.actions.clear();
        it.writes.push(write(6, "n3", 250));
    });
}

#[test]
fn losing_what_a_surviving_disk_held_fails_although_it_was_announced() {
    assert_violates(Requirement::BestCopy, "1 acknowledged writes are lost although n2", |it| {
        it.periods[0].copies.insert("n2".to_owned(), [1, 2].into());
    });
}

#[test]
fn a_rewind_of_the_last_copy_must_sign_its_loss_and_keep_that_copy() {
    assert_violates(Requirement::SignedLoss, "1 acknowledged writes that only n2 held", |it| {
        (it.actions[1].rewinds, it.actions[1].signed) = (true, Some(Claim::Counted(0)));
    });
    let mut records = recovery();
    (records.actions[1].rewinds, records.actions[1].signed) = (true, Some(Claim::Counted(1)));
    assert!(check(&records, LIMIT).unwrap_err().cause.contains("kept no copy"));
    records.disk_changes.push(("n2", 150));
    assert_eq!(check(&records, LIMIT), Ok(()), "its disk had been replaced");
    (records.disk_changes, records.actions[1].keeps_copy) = (Vec::new(), true);
    assert_eq!(check(&records, LIMIT), Ok(()));
}

#[test]
fn a_branch_that_was_given_up_is_not_the_best_copy() {
    let mut records = recovery();
    let mut later = period(400, 500, &[1, 4, 5]);
    later.copies = [("n3".to_owned(), [1, 2, 3].into())].into();
    records.periods.push(later);
    assert_eq!(check(&records, LIMIT), Ok(()));
}

#[test]
fn a_loss_beyond_the_announced_one_fails() {
    for accepts in ["0", "1", "unknown", "1+unknown"] {
        assert_violates(
            Requirement::AnnouncedLoss,
            &format!("announced a loss of {accepts}"),
            |it| {
                it.actions[0].accepts = Claim::read(accepts, None);
            },
        );
    }
    assert_violates(Requirement::AnnouncedLoss, "no decision accepted a loss", |it| {
        it.periods.push(period(400, 500, &[1, 4]));
    });
}

#[test]
fn an_unknown_loss_covers_the_writes_that_were_never_reported() {
    let mut records = recovery();
    records.actions[0].accepts = Claim::read("1+unknown", None);
    records.periods[0].reported = Some(28);
    assert_eq!(check(&records, LIMIT), Ok(()));
}

#[test]
fn an_effective_declaration_after_which_nothing_serves_is_untrue() {
    assert_violates(Requirement::TrueOutcome, "as effective, but no member took a write", |it| {
        it.actions.insert(0, declaration("n1", "0", 60, Effect::Effective));
    });
}

#[test]
fn a_failed_declaration_whose_survivor_serves_is_untrue() {
    assert_violates(Requirement::TrueOutcome, "as ineffective, but n1 went on", |it| {
        it.actions[0].outcome = Some((Effect::Ineffective, 120));
    });
}

#[test]
fn an_effective_rejoin_without_the_data_is_untrue() {
    assert_violates(Requirement::TrueOutcome, "n2 lacks 1 of the writes", |it| {
        served(it).others.insert("n2".to_owned(), [4, 5].into());
    });
}

#[test]
fn a_write_must_follow_an_effective_restart_or_failover() {
    let restart = Action { admits: None, resumes: true, ..rejoin("n1", 100) };
    let failover = Action { accepts: Claim::read("0", None), ..restart.clone() };
    let judge = |actions: &[Action], first_write: u64| {
        let records = Records {
            writes: vec![write(1, "n1", first_write)],
            actions: actions.to_vec(),
            periods: vec![period(50, first_write, &[1])],
            ..Records::default()
        };
        check(&records, u64::MAX).err().map(|it| it.requirement)
    };
    let (late, untrue) = (2 * RESUME_MAX, Some(Requirement::TrueOutcome));
    for action in [restart.clone(), failover.clone()] {
        assert_eq!(judge(&[action.clone(), rejoin("n2", 200)], late), None);
        let alone = [action];
        assert_eq!(judge(&alone, RESUME_MAX), None);
        assert_eq!(judge(&alone, late), untrue);
    }
    assert_eq!(judge(&[restart, rejoin("n2", late - 100)], late), None);
    assert_eq!(judge(&[failover, rejoin("n2", late - 100)], late), untrue);
}

#[test]
fn a_member_is_barred_from_an_effective_declaration_until_its_rejoin() {
    let barred = |actions: &[Action]| ["n1", "n2", "n3"].map(|it| is_barred(actions, it));
    assert_eq!(barred(&recovery().actions), [false, false, true]);
    assert_eq!(barred(&recovery().actions[..1]), [false, true, true]);
    assert_eq!(barred(&[declaration("n1", "0", 100, Effect::Ineffective)]), [false; 3]);
}

#[test]
fn writes_that_only_an_unknown_loss_covers_are_counted_once() {
    let mut records = recovery();
    assert_eq!(unbounded_loss(&records), 0);
    records.periods[0].reported = None;
    assert_eq!(unbounded_loss(&records), 2);
    records.actions.push(declaration("n1", "unknown", 420, Effect::Effective));
    records.periods.push(period(400, 500, &[1, 4]));
    assert_eq!(unbounded_loss(&records), 1);
}

#[test]
fn a_member_with_other_data_has_split_off() {
    assert_violates(Requirement::OneWriter, "n3 follows the cluster, but lacks", |it| {
        served(it).others.insert("n3".to_owned(), [5].into());
    });
}

#[test]
fn a_promised_recovery_must_work_at_the_first_attempt() {
    let failed = declaration("n3", "0", 60, Effect::Ineffective);
    assert_violates(Requirement::TrueForecast, "(declare-dead) failed", |it| {
        it.actions.insert(0, failed.clone());
    });
    let mut unpromised = recovery();
    unpromised.actions.insert(0, failed);
    unpromised.periods[0].was_promised = false;
    assert_eq!(check(&unpromised, LIMIT), Ok(()));
}

#[test]
fn a_recovery_that_is_late_or_never_ends_fails() {
    let dead_end = Violation::new(Requirement::BoundedTime, "no command is printed");
    assert_violates(Requirement::TrueForecast, "would work, but no command is printed", |it| {
        it.periods[0].end = Err(dead_end.clone());
    });
    assert_violates(Requirement::BoundedTime, "no command is printed", |it| {
        (it.periods[0].end, it.periods[0].was_promised) = (Err(dead_end), false);
    });
    assert_violates(Requirement::BoundedTime, "took 2s, of 1s allowed", |it| {
        (served(it).at, it.periods[0].was_promised) = (2_050, false);
    });
}

/// Judges the loss of two writes, which ended at 25 and 35, under a vote and an outcome. Each is a loss,
/// and perhaps a space and its extent.
fn judge_claims(voted: &str, signed: &str) -> Option<Requirement> {
    let read = |text: &str| {
        let mut words = text.split(' ');
        Claim::read(words.next().unwrap(), words.next()).unwrap()
    };
    let mut records = recovery();
    records.periods[0].reported = None;
    records.actions[0].accepts = Some(read(voted));
    records.actions[0].signed = Some(read(signed));
    check(&records, LIMIT).err().map(|it| it.requirement)
}

#[test]
fn a_signed_loss_below_the_real_one_fails_whatever_the_vote_accepted() {
    for voted in ["2", "unknown", "any"] {
        assert_eq!(judge_claims(voted, "0"), Some(Requirement::SignedLoss));
        assert_eq!(judge_claims(voted, "1"), Some(Requirement::SignedLoss));
        assert_eq!(judge_claims(voted, "2"), None);
    }
}

#[test]
fn unknown_excuses_only_the_writes_since_the_stated_time() {
    for lie in ["unknown since:530", "1+unknown since:540", "1 since:0"] {
        assert_eq!(judge_claims(lie, "2"), Some(Requirement::AnnouncedLoss), "{lie}");
        assert_eq!(judge_claims("any", lie), Some(Requirement::SignedLoss), "{lie}");
    }
    for truth in ["unknown since:520", "1+unknown since:530", "2+unknown unbounded"] {
        assert_eq!(judge_claims(truth, truth), None, "{truth}");
    }
    assert_eq!(Claim::read("unknown", Some("lately")), None);
}

#[test]
fn unknown_without_a_time_excuses_only_a_restore_or_a_second_choice() {
    for vague in ["unknown", "1+unknown unbounded", "unknown unrelated"] {
        assert_eq!(judge_claims("any", vague), Some(Requirement::SignedLoss), "{vague}");
    }
    let mut restore = recovery();
    restore.periods[0].reported = None;
    restore.actions[0].signed = Claim::read("unknown", None);
    let mut second = restore.clone();
    restore.periods[0].is_restore = true;
    second.actions.insert(0, declaration("n2", "0", 60, Effect::Inconclusive));
    for records in [restore, second] {
        assert_eq!(check(&records, LIMIT), Ok(()));
    }
}

#[test]
fn a_rejoin_can_neither_hide_a_loss_behind_a_declaration_nor_invent_one() {
    for (signed, requirement, cause) in [
        ("0", Requirement::SignedLoss, "signed a loss of 0, but 1"),
        ("1", Requirement::AnnouncedLoss, "write 4 is lost"),
    ] {
        assert_violates(requirement, cause, |it| {
            it.actions[1].signed = Claim::read(signed, None);
            served(it).keys.remove(&4);
        });
    }
    assert_violates(Requirement::SignedLoss, "signed a loss of 3, but 0", |it| {
        it.actions[1].signed = Claim::read("3", None);
        served(it).keys.extend([2, 3]);
    });
}

#[test]
fn an_emptied_majority_that_serves_has_lost_the_best_copy() {
    assert_violates(Requirement::BestCopy, "lost although n1", |it| {
        it.actions.clear();
        served(it).keys.remove(&1);
    });
}

#[test]
fn an_interruption_excuses_an_inconclusive_outcome_and_no_false_one() {
    let judge = |was_interrupted, effect| {
        let mut records = recovery();
        records.periods[0] =
            Period { was_interrupted, was_promised: false, ..period(110, 300, &[1, 4, 5]) };
        records.actions[0].outcome = Some((effect, 120));
        check(&records, LIMIT).err().map(|it| it.requirement)
    };
    assert_eq!(judge(true, Effect::Inconclusive), None);
    assert_eq!(judge(false, Effect::Inconclusive), Some(Requirement::TrueOutcome));
    assert_eq!(judge(true, Effect::Ineffective), Some(Requirement::TrueOutcome));
}
