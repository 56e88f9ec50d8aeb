//! Simulates the leader's decisions with clients, three masters, crashes and delayed messages, by seed.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use api::uploads::{Hasher, UploadInfo, UploadRefusal, in_role};
use api::uploads::{KeeperKey, KeeperReport, MAX_UPLOAD_BYTES, Progress};
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use small_code::SortedSet;
use types::{FrameworkId, Quota, Role, UploadDigest};

use super::replication::{
    MAJORITY_MS, Masters, Now, Replication, SETTLING_MS, Step, TRANSFERS_MAX,
};
use super::retention::{self, FRESH_MS, Limit, ROLE_UPLOADS_MAX, UNUSED_MS};
use crate::registry::{Catalog, CatalogChange, UploadKey, UploadRecord};

const MASTERS: usize = 3;
/// Size of each upload, and of all together, in bytes.
const SIZE: u64 = 2;
const ROOM: u64 = 4 * SIZE;

/// A fault that is planted to show that the simulation finds it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fault {
    /// The leader answers when it has the file itself.
    AnswersAlone,
    /// Keepers report files that are not flushed.
    SkipsFlush,
    /// A deposed leader orders deletions.
    DeletesAfterDeposal,
    /// The leader ignores what frameworks need.
    IgnoresNeeds,
}

fn upload(content: u8, role: &str) -> UploadInfo {
    let digest = UploadDigest::new([content; 32]);
    UploadInfo::new(role.parse().unwrap(), digest, SIZE, "file".to_owned())
}

fn address(master: usize) -> SocketAddr {
    SocketAddr::from(([10, 0, 0, master as u8], 5050))
}

fn report(master: usize, held: impl IntoIterator<Item = UploadDigest>) -> KeeperReport {
    let pid = format!("uploads@{}", address(master)).parse().unwrap();
    KeeperReport::new(pid, KeeperKey::default(), held.into_iter().collect())
}

fn put(catalog: &mut Catalog, upload: UploadInfo, used_ms: u64) {
    let by = String::new();
    let record = UploadRecord { upload, by, used_ms };
    catalog.apply(CatalogChange::Put(vec![record]), &mut Vec::new());
}

#[derive(Default)]
struct Disk {
    flushed: BTreeSet<UploadDigest>,
    unflushed: BTreeSet<UploadDigest>,
    /// An answer of a leader that the keeper has not received yet: files to delete, and files to copy.
    orders: Option<(Vec<UploadDigest>, Vec<UploadDigest>)>,
}

struct Leader {
    master: usize,
    replication: Replication,
    catalog: Catalog,
    elected_ms: u64,
    /// Pieces that wait for the disk: the transfer, its upload, and whether it is the last piece.
    writes: Vec<(u64, UploadInfo, bool)>,
}

struct World {
    random: StdRng,
    fault: Option<Fault>,
    now_ms: u64,
    disks: [Disk; MASTERS],
    leader: Leader,
    /// The previous leader, which may not have noticed that. It cannot store anything.
    deposed: Option<Leader>,
    needed: BTreeSet<UploadKey>,
    /// Uploads whose bytes a client has sent completely.
    sent: BTreeSet<UploadKey>,
    confirmations: usize,
    removals: usize,
}

impl Leader {
    fn new(master: usize, catalog: Catalog, elected_ms: u64, fault: Option<Fault>) -> Leader {
        let is_alone = fault == Some(Fault::AnswersAlone);
        let masters = Masters::Listed(if is_alone { 1 } else { MASTERS });
        Leader {
            master,
            replication: Replication::new(masters, ROOM),
            catalog,
            elected_ms,
            writes: Vec::new(),
        }
    }

    fn now(&self, unix_ms: u64) -> Now {
        let steady_ms = unix_ms - self.elected_ms;
        Now { steady_ms, unix_ms }
    }
}

impl World {
    fn new(seed: u64, fault: Option<Fault>) -> World {
        World {
            random: StdRng::seed_from_u64(seed),
            fault,
            now_ms: 0,
            disks: Default::default(),
            leader: Leader::new(0, Catalog::default(), 0, fault),
            deposed: None,
            needed: BTreeSet::new(),
            sent: BTreeSet::new(),
            confirmations: 0,
            removals: 0,
        }
    }

    fn run(&mut self) -> Result<(), String> {
        for _ in 0..2_000 {
            let master = self.random.random_range(0..MASTERS);
            match self.random.random_range(0..100) {
                0..20 => self.send_piece()?,
                20..35 => self.write_piece(),
                35..60 => self.report(master),
                60..80 => self.obey(master),
                80..86 => self.flush(master),
                86..88 => self.crash(master),
                88..89 => self.elect(master),
                89..92 => self.change_needs(),
                92..95 => self.remove_unneeded()?,
                95..99 => self.now_ms += self.random.random_range(0..5_000),
                _ => self.pass_long_time()?,
            }
            self.confirm()?;
            self.check()?;
        }
        self.heal()
    }

    fn told_needs(&self) -> retention::Needed {
        let is_ignored = self.fault == Some(Fault::IgnoresNeeds);
        Some(self.needed.iter().filter(|_| !is_ignored).cloned().collect())
    }

    fn send_piece(&mut self) -> Result<(), String> {
        let role = ["shop", "ads"][self.random.random_range(0..2)];
        let upload = upload(self.random.random_range(0..3), role);
        let offset = self.random.random_range(0..SIZE);
        let length = self.random.random_range(0..=SIZE - offset) as usize;
        let (needed, leader) = (self.told_needs(), &mut self.leader);
        let now = leader.now(self.now_ms);
        let known = (&leader.catalog, || needed);
        let step = leader.replication.piece((&upload, None), (offset, length), known, now);
        if let Ok(Step::Write { number, remove, is_last, .. }) = step {
            leader.writes.push((number, upload, is_last));
            self.remove(remove, FRESH_MS)?;
        }
        Ok(())
    }

    fn write_piece(&mut self) {
        if self.leader.writes.is_empty() {
            return;
        }
        let (number, upload, is_last) = self.leader.writes.remove(0);
        if is_last {
            let disk = &mut self.disks[self.leader.master];
            disk.unflushed.insert(upload.digest);
            self.sent.insert((upload.digest, upload.role));
        }
        let now = self.leader.now(self.now_ms);
        self.leader.replication.written(number, now);
    }

    /// A keeper reports to one of the leaders. If it has waited for an answer, that is lost.
    fn report(&mut self, master: usize) {
        let disk = &mut self.disks[master];
        let is_deposed = self.deposed.is_some() && self.random.random_ratio(1, 5);
        let deposed = self.deposed.as_mut().filter(|_| is_deposed);
        let leader = deposed.unwrap_or(&mut self.leader);
        let early = disk.unflushed.iter();
        let early = early.filter(|_| self.fault == Some(Fault::SkipsFlush));
        let (keeper, now) = (address(master), leader.now(self.now_ms));
        let (replication, catalog) = (&mut leader.replication, &leader.catalog);
        replication.report(report(master, disk.flushed.iter().chain(early).copied()), now);
        let copy = replication.missing_files(keeper, catalog);
        let surplus = replication.surplus(keeper, catalog, now);
        let delete = if !is_deposed || self.fault == Some(Fault::DeletesAfterDeposal) {
            replication.order_deletion((keeper, &surplus), catalog, now)
        } else {
            Vec::new()
        };
        disk.orders = Some((delete, copy.iter().map(|it| it.digest).collect()));
    }

    fn obey(&mut self, master: usize) {
        let (delete, copy) = self.disks[master].orders.take().unwrap_or_default();
        for digest in delete {
            self.disks[master].flushed.remove(&digest);
            self.disks[master].unflushed.remove(&digest);
        }
        for digest in copy {
            if self.disks.iter().any(|disk| disk.flushed.contains(&digest)) {
                self.disks[master].unflushed.insert(digest);
            }
        }
    }

    fn flush(&mut self, master: usize) {
        let disk = &mut self.disks[master];
        disk.flushed.append(&mut disk.unflushed);
    }

    fn crash(&mut self, master: usize) {
        self.disks[master].unflushed.clear();
        self.disks[master].orders = None;
        if master == self.leader.master {
            self.elect(master);
            self.deposed = None;
        }
    }

    fn elect(&mut self, master: usize) {
        let catalog = self.leader.catalog.clone();
        let next = Leader::new(master, catalog, self.now_ms, self.fault);
        self.deposed = Some(std::mem::replace(&mut self.leader, next));
    }

    fn change_needs(&mut self) {
        let all = self.leader.catalog.uploads().map(UploadRecord::key);
        self.needed = all.filter(|_| self.random.random_ratio(1, 3)).collect();
    }

    /// An operator removes the first upload that is not needed.
    fn remove_unneeded(&mut self) -> Result<(), String> {
        let mut all = self.leader.catalog.uploads();
        let first = all.find(|it| !self.needed.contains(&it.key()));
        let keys = Vec::from_iter(first.map(UploadRecord::key));
        drop(all);
        self.remove(keys, 0)
    }

    fn pass_long_time(&mut self) -> Result<(), String> {
        self.now_ms += [FRESH_MS, UNUSED_MS][self.random.random_range(0..2)];
        let expired = retention::expired(&self.leader.catalog, &self.told_needs(), self.now_ms);
        self.remove(expired, UNUSED_MS)
    }

    /// Removes uploads, which must have been unused for this time.
    fn remove(&mut self, keys: Vec<UploadKey>, unused_ms: u64) -> Result<(), String> {
        let now = self.leader.now(self.now_ms);
        for (digest, role) in &keys {
            let used_ms = self.leader.catalog.get(*digest, role).unwrap().used_ms;
            if self.needed.contains(&(*digest, role.clone())) || self.now_ms < used_ms + unused_ms {
                return Err(format!("{digest:.2} is removed while it is needed"));
            }
            self.leader.replication.removed(*digest, now);
            self.removals += 1;
        }
        let removal = CatalogChange::Remove(keys);
        self.leader.catalog.apply(removal, &mut Vec::new());
        Ok(())
    }

    fn confirm(&mut self) -> Result<(), String> {
        let now = self.leader.now(self.now_ms);
        let finished = self.leader.replication.finished(now).into_iter();
        for upload in finished.filter_map(|(_, outcome)| outcome.ok()) {
            if !self.sent.contains(&(upload.digest, upload.role.clone())) {
                return Err(format!("{} has an upload that it has not sent", upload.role));
            }
            put(&mut self.leader.catalog, upload, self.now_ms);
            self.confirmations += 1;
        }
        Ok(())
    }

    fn copies(&self, digest: UploadDigest) -> usize {
        let disks = self.disks.iter();
        disks.filter(|disk| disk.flushed.contains(&digest)).count()
    }

    fn check(&self) -> Result<(), String> {
        let all = || self.leader.catalog.uploads().map(|it| &it.upload);
        if let Some(upload) = all().find(|it| self.copies(it.digest) < 2) {
            return Err(format!("{:.2} is lost with one master", upload.digest));
        }
        if all().map(|it| it.size).sum::<u64>() > ROOM {
            return Err("the uploads exceed their room".to_owned());
        }
        if self.leader.replication.arriving().count() > TRANSFERS_MAX {
            return Err("too many transfers are running".to_owned());
        }
        Ok(())
    }

    /// One master loses its disk. Without further faults, all end with exactly the confirmed files.
    fn heal(&mut self) -> Result<(), String> {
        self.deposed = None;
        self.disks[self.random.random_range(0..MASTERS)] = Disk::default();
        self.now_ms += FRESH_MS;
        self.confirm()?;
        for master in (0..MASTERS).cycle().take(3 * MASTERS) {
            self.flush(master);
            self.report(master);
            self.obey(master);
        }
        let all = self.leader.catalog.uploads().map(|it| it.upload.digest);
        let all: BTreeSet<UploadDigest> = all.collect();
        if self.disks.iter().all(|disk| disk.flushed == all) {
            Ok(())
        } else {
            Err("the files of the masters differ from the records".to_owned())
        }
    }
}

#[test]
fn confirmed_uploads_survive_the_loss_of_any_master() {
    let (mut confirmations, mut removals) = (0, 0);
    for seed in libproc::sim::seeds(100) {
        let mut world = World::new(seed, None);
        assert_eq!(world.run(), Ok(()), "TEPUI_SEED={seed}");
        confirmations += world.confirmations;
        removals += world.removals;
    }
    assert!(confirmations > 0 && removals > 0);
}

#[test]
fn simulation_finds_planted_faults() {
    for (fault, symptom) in [
        (Fault::AnswersAlone, "is lost with one master"),
        (Fault::SkipsFlush, "is lost with one master"),
        (Fault::DeletesAfterDeposal, "is lost with one master"),
        (Fault::IgnoresNeeds, "is removed while it is needed"),
    ] {
        let found = (0..200).find_map(|seed| World::new(seed, Some(fault)).run().err());
        let is_found = found.as_ref().is_some_and(|it| it.ends_with(symptom));
        assert!(is_found, "{fault:?}: {found:?}");
    }
}

/// A leader with a catalog, and the present time.
struct Stage(Replication, Catalog, Now);

impl Stage {
    fn new(masters: Masters, running: usize, steady_ms: u64) -> Stage {
        let now = Now { steady_ms, unix_ms: UNUSED_MS };
        let mut replication = Replication::new(masters, ROOM);
        (0..running).for_each(|master| replication.report(report(master, []), now));
        Stage(replication, Catalog::default(), now)
    }

    fn piece(&mut self, upload: &UploadInfo, length: usize) -> Result<Step, UploadRefusal> {
        let known = (&self.1, || Some(SortedSet::new()));
        self.0.piece((upload, None), (0, length), known, self.2)
    }
}

#[test]
fn upload_without_a_majority_is_refused_before_it_is_sent() {
    let mut new = Stage::new(Masters::Listed(3), 1, 0);
    assert_eq!(new.piece(&upload(1, "a"), 0), Err(UploadRefusal::Busy));
    let mut settled = Stage::new(Masters::Listed(3), 1, MAJORITY_MS);
    let refusal = settled.piece(&upload(1, "a"), 0).unwrap_err().to_string();
    let text = "an upload must be stored on 2 masters, which is possible on only 1: start the other masters, or upgrade them";
    assert_eq!(refusal, text);
}

#[test]
fn leader_without_a_list_waits_for_the_other_masters() {
    let (mut stage, upload) = (Stage::new(Masters::Running, 1, 0), upload(1, "a"));
    stage.piece(&upload, SIZE as usize).unwrap();
    assert_eq!(stage.0.written(1, stage.2), Some(Progress::Copying));
    stage.0.report(report(0, [upload.digest]), stage.2);
    assert_eq!(stage.0.finished(stage.2), []);
    stage.0.report(report(1, []), stage.2);
    stage.2.steady_ms = SETTLING_MS;
    assert_eq!(stage.0.finished(stage.2), []);
    stage.0.report(report(1, [upload.digest]), stage.2);
    assert_eq!(stage.0.finished(stage.2), [(1, Ok(upload))]);
}

#[test]
fn bounds_are_checked_before_the_first_byte() {
    let mut stage = Stage::new(Masters::Listed(1), 1, 0);
    let mut huge = upload(9, "a");
    huge.size = MAX_UPLOAD_BYTES + 1;
    let refused = stage.piece(&huge, 0);
    assert!(matches!(refused, Err(UploadRefusal::TooLarge { .. })));
    let refused = stage.piece(&upload(9, "a"), SIZE as usize + 1);
    assert!(matches!(refused, Err(UploadRefusal::Invalid(_))));
    for content in 0..4 {
        put(&mut stage.1, upload(content, "shop"), stage.2.unix_ms);
    }
    let Err(UploadRefusal::Full { largest, .. }) = stage.piece(&upload(0, "ads"), 0) else {
        panic!("the same content counts for each role");
    };
    assert_eq!(largest, [("shop".parse::<Role>().unwrap(), ROOM)]);
    put(&mut stage.1, upload(2, "shop"), 5);
    put(&mut stage.1, upload(3, "shop"), 4);
    let Ok(Step::Write { remove, .. }) = stage.piece(&upload(0, "ads"), 0) else {
        panic!("unused uploads make room");
    };
    let oldest = upload(3, "shop");
    assert_eq!(remove, [(oldest.digest, oldest.role)]);
}

#[test]
fn interrupted_clients_do_not_keep_their_places() {
    let mut stage = Stage::new(Masters::Listed(1), 1, 0);
    for content in 0..TRANSFERS_MAX as u8 {
        stage.piece(&upload(content, "a"), 1).unwrap();
    }
    assert_eq!(stage.piece(&upload(9, "a"), 0), Err(UploadRefusal::Busy));
    assert_eq!(stage.piece(&upload(0, "a"), 1), Ok(Step::Expect(1)));
    stage.2.steady_ms += 10_000;
    assert!(stage.piece(&upload(9, "a"), 0).is_ok());
}

#[test]
fn upload_is_for_its_role_and_those_below() {
    let mut catalog = Catalog::default();
    put(&mut catalog, upload(1, "shop/web"), 0);
    put(&mut catalog, upload(2, "*"), 0);
    let may = |content, role: &str| {
        let upload = upload(content, role);
        catalog.for_task(upload.digest, &upload.role).is_some()
    };
    assert!(may(1, "shop/web") && may(1, "shop/web/a") && may(2, "*") && may(2, "services"));
    assert!(!may(1, "shop") && !may(1, "shop/webs") && !may(1, "*") && !may(2, "shop"));
}

#[test]
fn framework_needs_only_the_uploads_of_its_roles() {
    let (mut catalog, id) = (Catalog::default(), FrameworkId::new("f").unwrap());
    for role in ["data", "shop", "shop/test"] {
        put(&mut catalog, upload(1, role), 0);
    }
    let digest = upload(1, "*").digest;
    let of_shop = in_role(digest, &upload(1, "shop").role);
    for (roles, list, expected) in [
        (&["shop"][..], &[digest][..], &["shop"][..]),
        (&["shop/web"], &[digest], &["shop"]),
        (&["ads"], &[digest], &[]),
        (&["data", "shop"], &[digest], &["data", "shop"]),
        (&["data", "shop"], &[digest, of_shop], &["shop"]),
    ] {
        catalog.apply(
            CatalogChange::Need(id.clone(), list.iter().copied().collect()),
            &mut Vec::new(),
        );
        let roles: Vec<Role> = roles.iter().map(|it| it.parse().unwrap()).collect();
        let found = catalog.listed_by(&id, &roles);
        assert_eq!(Vec::from_iter(found.iter().map(|it| it.upload.role.as_str())), expected);
    }
}

#[test]
fn limit_of_a_role_bounds_its_uploads_and_removes_only_its_own() {
    const MB: u64 = 1 << 20;
    let quota = Quota { limits: "disk:2".parse().unwrap(), ..Quota::default() };
    let quotas = BTreeMap::from([("data".parse().unwrap(), quota)]);
    let large = |content, role| {
        let mut upload = upload(content, role);
        upload.size = MB;
        upload
    };
    let admit = |catalog: &Catalog, new: UploadInfo, arriving: &[&UploadInfo]| {
        let limit = Limit::of(&new.role, &quotas);
        let room = (100 * MB, limit.as_ref());
        retention::make_room(
            catalog,
            (new.size, arriving),
            room,
            || Some(SortedSet::new()),
            UNUSED_MS,
        )
    };
    let mut catalog = Catalog::default();
    put(&mut catalog, large(1, "shop"), 0);
    put(&mut catalog, large(2, "data/a"), UNUSED_MS);
    assert_eq!(admit(&catalog, large(3, "data/b"), &[&large(4, "shop")]), Ok(Vec::new()));
    let refusal = admit(&catalog, large(3, "data/b"), &[&large(4, "data")]).unwrap_err();
    assert!(refusal.to_string().contains("the role data may keep at most 5000 uploads with 2MB"));
    let old = large(4, "data");
    put(&mut catalog, old.clone(), 1);
    assert_eq!(admit(&catalog, large(3, "data"), &[]), Ok(vec![(old.digest, old.role)]));

    let mut catalog = Catalog::default();
    for number in 0..ROLE_UPLOADS_MAX {
        let mut tiny = upload(0, "data");
        tiny.digest = Hasher::digest_of(&number.to_be_bytes());
        put(&mut catalog, tiny, UNUSED_MS);
    }
    assert!(admit(&catalog, upload(1, "data"), &[]).is_err());
    assert_eq!(admit(&catalog, upload(1, "shop"), &[]), Ok(Vec::new()));
}
