//! The log of flows, whose partition is added when it is first needed.

use handfast_log::{Documents as _, LogError, NodeLog, transfer::Gap};
use handfast_storage::{
    Collection,
    LogName::{Flows, Transactions},
};

use super::bed::{Bed, append, count, open, run};
use crate::{documents::TableDocuments, log};

fn flows(bed: &Bed) -> Box<dyn NodeLog> {
    log::open(&bed.take(), Flows).unwrap()
}

#[test]
fn a_store_from_before_flows_gets_the_log_without_its_earlier_loss() {
    let bed = Bed::new();
    run(&bed.0, include_str!("format-1.sql"));
    run(&bed.0, "SELECT {s}.accept_loss()");
    assert!(!log::is_there(&bed.take(), Flows).unwrap());
    assert_eq!(append(&mut *flows(&bed), "run").unwrap(), 1);
    let log = flows(&bed);
    assert_eq!((log.last_position(), log.accepted_loss()), (1, None));
}

#[test]
fn the_sample_with_flows_opens() {
    let bed = Bed::new();
    run(&bed.0, concat!(include_str!("format-1.sql"), include_str!("flows.sql")));
    let tenure = bed.take();
    let mut log = log::open(&tenure, Flows).unwrap();
    assert_eq!((log.id(), log.accepted_loss()), (12, None));
    assert_eq!(log.read("checkout/order-1").unwrap()[0].body, "{}");
    assert_eq!(append(&mut *log, "next").unwrap(), 2);
    let definitions = &TableDocuments::open_all(&tenure).unwrap()[&Collection::Flows];
    assert_eq!(definitions.get("checkout.json").unwrap().unwrap(), b"{}");
}

#[test]
fn a_deposed_owner_adds_no_partition() {
    let bed = Bed::new();
    let deposed = bed.take();
    bed.next_epoch();
    assert!(matches!(log::on_demand::add(&deposed, Flows), Err(LogError::Deposed { .. })));
    assert_eq!(count(&bed.0, "SELECT count(*) FROM {s}.partition WHERE id = 12"), 0);
}

#[test]
fn an_addition_whose_answer_was_lost_can_be_repeated() {
    let bed = Bed::new();
    let tenure = bed.take();
    let sql = "SELECT sum(p.log_id # b.id)::bigint FROM {s}.partition p, {s}.batch b \
               WHERE p.id = 12 AND b.partition = 12";
    let [first, second] = [(); 2].map(|()| {
        log::on_demand::add(&tenure, Flows).unwrap();
        count(&bed.0, sql)
    });
    assert_eq!(first, second);
}

#[test]
fn a_log_that_lacks_a_part_of_its_rows_is_not_made_anew() {
    for lost in ["partition WHERE id = 12", "batch WHERE partition = 12"] {
        let bed = Bed::new();
        append(&mut *flows(&bed), "run").unwrap();
        run(&bed.0, &format!("DELETE FROM {{s}}.{lost}"));
        let said = log::open(&bed.take(), Flows).err().unwrap().to_string();
        assert!(said.contains("has lost acknowledged commits"), "{said}");
    }
}

#[test]
fn an_accepted_loss_of_the_store_is_one_of_this_log_too() {
    let bed = Bed::new();
    let mut position = append(&mut *flows(&bed), "run").unwrap();
    for _ in 0..2 {
        run(&bed.0, "SELECT {s}.accept_loss()");
        let of_transactions = open(&bed.take()).accepted_loss().unwrap();
        let loss = flows(&bed).accepted_loss().unwrap();
        assert_eq!(loss.epoch, of_transactions.epoch);
        assert!(loss.position >= of_transactions.position.max(position + (1 << 24)));

        let mut log = flows(&bed);
        assert_eq!((log.accepted_loss(), log.held().unwrap()), (Some(loss), vec!["run".into()]));
        position = append(&mut *log, "run").unwrap();
        assert_eq!(position, loss.position + 1);
    }
}

#[test]
fn a_move_does_not_spread_the_loss_of_its_transactions() {
    let (source, target) = (Bed::new(), Bed::new());
    run(&source.0, "SELECT {s}.accept_loss()");
    let (from, to) = (source.take(), target.take());
    for name in [Transactions, Flows] {
        let mut log = log::open(&from, name).unwrap();
        append(&mut *log, "run").unwrap();
        let (mut export, mut import) =
            (log.reader().export().unwrap(), log::import(&to, name).unwrap());
        while let Some(item) = export.next().unwrap() {
            import.add(item).unwrap();
        }
        import.finish(Gap::None).unwrap();
    }
    assert!(open(&target.take()).accepted_loss().is_some());
    let log = flows(&target);
    assert_eq!((log.last_position(), log.accepted_loss()), (1, None));
}
