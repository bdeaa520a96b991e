//! One session lease: its stored fields, its time limits, and the layout of its gids and secret. A
//! lease gives an application a range of numbers, each of which names one transaction. The lease
//! tracks the names that the node has not heard of, because only under these can a database have
//! decided without the node's knowledge. The other files of `leases` use it to limit their
//! searches, and to know when the lease can end.

use std::{
    collections::BTreeMap,
    ops::Deref,
    sync::atomic::{AtomicBool, Ordering},
};

use handfast_core::{
    id::BranchId,
    lease::{LeaseId, LeasedName, NUMBERS},
    vote::{Proof, Refusal},
};
use handfast_participants::leasing::{MarksPlace, Names};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use uuid::Uuid;

use crate::model::checks::hex;

/// For how long names may be taken. A revoked token can go on for so long.
const USABLE_MS_MAX: u64 = 10_000;
/// Extra time for the lease to reach its application, and for a commit to reach its database.
const MARGIN_MS: u64 = 2_000;
/// A leased gid ends with a UUID, as other gids of the node do. This is its third group: version 8,
/// which is for such own layouts.
const THIRD_GROUP: &str = "-8f45-";
/// The length in bytes of that UUID up to its third group, and its whole length.
const UUID_PLACES: (usize, usize) = (13, 36);
const NUMBER_BYTES: usize = 4;

/// A lease as it is stored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct StoredLease {
    pub(super) id: LeaseId,
    pub(super) gid_prefix: String,
    pub(super) secret_hash: String,
    /// When the lease was given out, by the node's clock, in ms since 1970.
    pub(super) taken_at_ms: u64,
    /// The time limit of each transaction, from its begin.
    pub(super) deadline_ms: u64,
    /// In the order of the letters by which the SQL templates name them.
    pub(super) resources: Vec<LeasedResource>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct LeasedResource {
    pub(super) name: String,
    pub(super) proof: Proof,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(super) database: String,
    /// When the lease began, by this database's clock.
    pub(super) clock_ms: u64,
    /// Whether this database's commit is the decision for a transaction that joins it first.
    pub(super) decides: bool,
}

impl LeasedResource {
    pub(super) fn marks_place(&self) -> MarksPlace {
        MarksPlace { proof: self.proof.clone(), database: self.database.clone() }
    }
}

pub(super) struct Lease {
    stored: StoredLease,
    /// The names of which the node has not heard, as first and last numbers. A start forgets what
    /// it has heard, and then finds the marks of those transactions again.
    unheard: Mutex<BTreeMap<u16, u16>>,
    /// The unheard names that the application has reported as committed, each with its first
    /// resource.
    pub(super) reported: Mutex<BTreeMap<u16, u8>>,
    /// Why the node is aborting names. Their applications may see the ended connection, and send an
    /// abort of their own, before that is recorded.
    pub(super) aborting: Mutex<BTreeMap<u16, Refusal>>,
    /// The names whose applications have asked in vain for their database's decision, each with its
    /// first resource. The searches ask again.
    pub(super) unanswered: Mutex<BTreeMap<u16, Option<u8>>>,
    /// It takes no more requests.
    is_closed: AtomicBool,
    /// Once the lease is closed: the resources at which all of its remaining branches have records.
    pub(super) cleared: Mutex<Vec<String>>,
    /// A prepared branch about which nothing can be proved, with the cause.
    pub(super) stuck: Mutex<Option<(BranchId, String)>>,
}

impl Deref for Lease {
    type Target = StoredLease;

    fn deref(&self) -> &StoredLease {
        &self.stored
    }
}

impl Lease {
    pub(super) fn new(stored: StoredLease) -> Self {
        let (reported, aborting, unanswered, is_closed, cleared, stuck) = Default::default();
        let unheard = Mutex::new([NUMBERS.into_inner()].into());
        Self { stored, unheard, reported, aborting, unanswered, is_closed, cleared, stuck }
    }

    /// For how long the application may take names: a quarter of the deadline at most. A prepared
    /// branch does not show its own deadline, so it gets the earliest of its lease.
    pub(super) fn usable_ms(&self) -> u64 {
        (self.deadline_ms / 4).min(USABLE_MS_MAX)
    }

    /// The age of the lease at which all deadlines of its transactions have passed.
    pub(super) fn lasts_ms(&self) -> u64 {
        self.usable_ms() + self.deadline_ms + MARGIN_MS
    }

    pub(super) fn age_ms(&self, now_ms: u64) -> u64 {
        now_ms.saturating_sub(self.taken_at_ms)
    }

    /// Whether many transactions may be committing.
    pub(super) fn is_busy(&self, now_ms: u64) -> bool {
        self.age_ms(now_ms) < self.usable_ms() + MARGIN_MS
    }

    pub(super) fn close(&self) {
        self.is_closed.store(true, Ordering::SeqCst);
    }

    pub(super) fn is_closed(&self) -> bool {
        self.is_closed.load(Ordering::SeqCst)
    }

    /// Whether one of its databases may decide a transaction without the node.
    pub(super) fn has_decider(&self) -> bool {
        self.resources.iter().any(|one| one.decides)
    }

    pub(super) fn resource_index(&self, resource: &str) -> Option<u8> {
        (0..).zip(&self.resources).find(|(_, one)| one.name == resource).map(|(place, _)| place)
    }

    pub(super) fn resource(&self, place: Option<u8>) -> Option<&LeasedResource> {
        self.resources.get(usize::from(place?))
    }

    /// Whether the first resource of this name may decide.
    pub(super) fn may_decide(&self, name: LeasedName) -> bool {
        self.resource(name.first).is_some_and(|first| first.decides)
    }

    pub(super) fn name(&self, number: u16, first: Option<u8>) -> LeasedName {
        LeasedName { lease: self.id, number, first }
    }

    pub(super) fn gid(&self, number: u16) -> String {
        format!("{}{number}", self.gid_prefix)
    }

    /// The range of names that has only this number.
    pub(super) fn only(&self, number: u16) -> Vec<Names> {
        vec![Names { lease: self.id, numbers: number..=number }]
    }

    /// The ranges of names of which the node has not heard.
    pub(super) fn unheard(&self) -> Vec<Names> {
        let names = |(first, last): (&u16, &u16)| Names { lease: self.id, numbers: *first..=*last };
        self.unheard.lock().iter().map(names).collect()
    }

    pub(super) fn is_unheard(&self, number: u16) -> bool {
        self.unheard.lock().range(..=number).next_back().is_some_and(|(_, last)| number <= *last)
    }

    /// Notes that no database will decide about this name without the node's knowledge.
    pub(super) fn heard(&self, number: u16) {
        let mut unheard = self.unheard.lock();
        let around = unheard.range(..=number).next_back().filter(|(_, last)| number <= **last);
        let Some((&first, &last)) = around else { return };
        unheard.remove(&first);
        unheard.extend((first < number).then_some((first, number - 1)));
        unheard.extend((number < last).then_some((number + 1, last)));
    }
}

/// Makes the random prefix of a new lease's gids, and the secret that proves ownership of the
/// lease.
pub(super) fn new_prefix_and_secret(scope_prefix: &str) -> (String, String) {
    let mut uuid = Uuid::now_v7().to_string();
    let (third, all) = UUID_PLACES;
    uuid.replace_range(third..third + THIRD_GROUP.len(), THIRD_GROUP);
    let mut random = [0; 23];
    getrandom::fill(&mut random).expect("the system gives random bytes");
    let (of_gid, secret) = random.split_at(7);
    let of_gid = hex(of_gid);
    // The digit after the third group is the UUID's variant.
    uuid.truncate(third + THIRD_GROUP.len() + 1);
    uuid += &format!("{}-{}", &of_gid[..3], &of_gid[3..]);
    uuid.truncate(all - NUMBER_BYTES);
    (format!("{scope_prefix}{uuid}"), hex(secret))
}

/// Whether a gid has the form of a leased one. It costs no look at a lease.
pub(crate) fn may_be_leased(gid: &str) -> bool {
    split(gid).is_some()
}

/// The prefix and the number of a gid that may be leased.
pub(super) fn split(gid: &str) -> Option<(&str, u16)> {
    let (third, all) = UUID_PLACES;
    gid.get(gid.len().checked_sub(all)? + third..).filter(|rest| rest.starts_with(THIRD_GROUP))?;
    let (prefix, number) = gid.split_at_checked(gid.len() - NUMBER_BYTES)?;
    Some((prefix, number.parse().ok().filter(|number| NUMBERS.contains(number))?))
}

pub(super) fn digest(text: &str) -> [u8; 32] {
    Sha256::digest(text).into()
}

/// The hash that is stored in place of a secret.
pub(super) fn hash(secret: &str) -> String {
    hex(&digest(secret)[..16])
}
