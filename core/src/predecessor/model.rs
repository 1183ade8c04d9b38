//! Simulates a first node and two joined members, with lost disks, restarts and broken links, in any order.

use proptest::prelude::*;

use super::*;

/// The interval at which a member dials its peers.
const SECOND: Duration = Duration::from_secs(1);
/// A member considers a peer lost after this many seconds.
const MISSED_AFTER: u32 = 3;
/// For this many seconds, one member's contact with the lost node overrides the reports of the others.
const BELIEVED_FOR: u32 = 5;
/// The system converges within this many fault-free seconds.
const SETTLE_SECONDS: usize = 20;

/// The disk of the first node.
#[derive(Clone, Debug, PartialEq)]
enum Disk {
    /// The disk of the old cluster's member.
    Member,
    Empty,
    /// The node must join the claiming cluster; without addresses it does not start.
    Claimed(Claim),
    /// The node has bootstrapped a second cluster.
    Second(Option<Claim>),
    /// The node was admitted to the old cluster under a new id.
    Admitted,
}

#[derive(Debug)]
enum Process {
    Down,
    Runs,
    Listens(Listening, Duration),
}

#[derive(Clone, Debug)]
struct Member {
    is_up: bool,
    is_linked: bool,
    had_contact: bool,
    missed: u32,
    /// Whether the member remembers the first node's removal; it then dials its configured join address.
    saw_removal: bool,
}

#[derive(Debug)]
struct World {
    disk: Disk,
    process: Process,
    members: [Member; 2],
    is_removed: bool,
    /// The member that has contact with the lost node elsewhere, and the seconds for which that report stays valid.
    found: Option<(usize, u32)>,
}

#[derive(Clone, Debug)]
enum Step {
    Start,
    Kill,
    Wipe,
    /// An operator removes the first node from the old cluster.
    Remove,
    StartMember(usize),
    KillMember(usize),
    Link(usize),
    Cut(usize),
    Second,
}

impl World {
    fn new() -> Self {
        let member = Member { is_up: true, is_linked: true, had_contact: true, missed: 0, saw_removal: false };
        let members = [member.clone(), member];
        Self { disk: Disk::Member, process: Process::Runs, members, is_removed: false, found: None }
    }

    fn state(&self) -> Option<SingleNodeState> {
        match (&self.process, &self.disk) {
            (Process::Listens(..), _) => Some(SingleNodeState::Blank),
            (Process::Runs, Disk::Second(None)) => Some(SingleNodeState::InDoubt),
            (Process::Runs, Disk::Second(Some(_))) => Some(SingleNodeState::Refusing),
            _ => None,
        }
    }

    fn serves_a_second_cluster(&self) -> bool {
        self.state() == Some(SingleNodeState::InDoubt)
    }

    fn start(&mut self) {
        if let Process::Down = self.process {
            self.found = None;
            self.process = match &self.disk {
                Disk::Empty => Process::Listens(Listening::new(2 * SECOND), Duration::ZERO),
                Disk::Claimed(claim) if claim.peer_addrs.is_empty() => Process::Down,
                _ => Process::Runs,
            };
        }
    }

    /// The member dials the first node's address.
    fn dial(&mut self, at: usize) {
        let member = &self.members[at];
        let is_wanted = !self.is_removed || member.saw_removal;
        let Some(state) = self.state().filter(|_| member.is_up && member.is_linked && is_wanted) else { return };
        let contact = if member.missed >= MISSED_AFTER || self.is_removed {
            Contact::Lost
        } else if member.had_contact {
            Contact::Lately
        } else {
            Contact::NotYet
        };
        let target = DialTarget { name: "n1".into(), token: DEFAULT_TOKEN.into(), peer_addrs: vec![], contact };
        let verdict = classify_dial(state, "n1", DEFAULT_TOKEN, Some(&target));
        let peer_addrs = if self.is_removed { vec![] } else { vec!["n2:1".into(), "n3:1".into()] };
        let claim = Claim { cluster: 7, member: format!("n{}", at + 2), peer_addrs };
        match (&mut self.process, verdict) {
            (Process::Listens(listening, _), verdict) => listening.observe(verdict, claim),
            (_, DialReaction::Refuse) if self.found.is_some_and(|(by, _)| by != at) => {}
            (_, DialReaction::Refuse) => {
                self.disk = Disk::Second(Some(claim));
                self.found = None;
            }
            (_, DialReaction::Serve) => {
                self.disk = Disk::Second(None);
                self.found = Some((at, BELIEVED_FOR));
            }
            _ => {}
        }
    }

    /// A second passes.
    fn pass(&mut self) {
        self.found = self.found.and_then(|(by, left)| Some((by, left.checked_sub(1)?)));
        let is_there = matches!((&self.process, &self.disk), (Process::Runs, Disk::Member));
        for at in 0..2 {
            let member = &mut self.members[at];
            if member.is_up {
                let reaches = is_there && member.is_linked;
                member.had_contact |= reaches;
                member.missed = if reaches { 0 } else { member.missed + 1 };
            }
            self.dial(at);
        }
        if let Process::Listens(listening, age) = &mut self.process {
            *age += SECOND;
            match listening.decide(*age) {
                ListenResult::NotYet => {}
                ListenResult::Nobody => {
                    self.disk = Disk::Second(None);
                    self.process = Process::Runs;
                }
                ListenResult::Join(claim) => {
                    self.process = if claim.peer_addrs.is_empty() { Process::Down } else { Process::Runs };
                    self.disk = Disk::Claimed(claim);
                }
                ListenResult::Stop(_) => panic!("every member sends a dial target"),
            }
        }
        let is_asked = |member: &Member| member.is_up && member.is_linked;
        if matches!((&self.process, &self.disk), (Process::Runs, Disk::Claimed(_))) && self.members.iter().all(is_asked)
        {
            if self.is_removed {
                self.disk = Disk::Admitted;
            } else {
                // Its name is taken.
                self.process = Process::Down;
            }
        }
    }

    fn step(&mut self, step: &Step) {
        match *step {
            Step::Start => self.start(),
            Step::Kill => self.process = Process::Down,
            Step::Wipe => {
                self.disk = Disk::Empty;
                self.process = Process::Down;
            }
            Step::Remove => {
                // Removal needs a quorum, and a removed node stops.
                if self.members.iter().all(|member| member.is_up) && !self.is_removed && self.disk != Disk::Member {
                    self.is_removed = true;
                    for member in &mut self.members {
                        member.saw_removal = true;
                    }
                }
            }
            Step::StartMember(at) => self.members[at].is_up = true,
            Step::KillMember(at) => {
                let is_linked = self.members[at].is_linked;
                self.members[at] =
                    Member { is_up: false, is_linked, had_contact: false, missed: 0, saw_removal: false };
            }
            Step::Link(at) => self.members[at].is_linked = true,
            Step::Cut(at) => self.members[at].is_linked = false,
            Step::Second => self.pass(),
        }
    }

    /// Everything is up again, and a supervisor starts the first node whenever it has stopped.
    fn settle(&mut self) {
        for member in &mut self.members {
            member.is_up = true;
            member.is_linked = true;
        }
        for _ in 0..SETTLE_SECONDS {
            self.start();
            self.pass();
        }
    }
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let step = prop_oneof![
        4 => Just(Step::Start),
        1 => Just(Step::Kill),
        1 => Just(Step::Wipe),
        1 => Just(Step::Remove),
        3 => (0..2_usize).prop_map(Step::StartMember),
        1 => (0..2_usize).prop_map(Step::KillMember),
        3 => (0..2_usize).prop_map(Step::Link),
        1 => (0..2_usize).prop_map(Step::Cut),
        12 => Just(Step::Second),
    ];
    proptest::collection::vec(step, 0..150)
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 3000, ..ProptestConfig::default() })]

    /// Two clusters never serve side by side for long, and no write of the second is deleted. The exception: the lost
    /// node was removed, and no running member saw the removal.
    #[test]
    fn a_wiped_first_node_rejoins_its_cluster_or_serves_nothing(steps in steps()) {
        let mut world = World::new();
        for step in &steps {
            let had_second = matches!(world.disk, Disk::Second(_));
            world.step(step);
            let has_second = matches!(world.disk, Disk::Second(_));
            prop_assert!(!had_second || matches!(step, Step::Wipe) || has_second, "{world:?}");
        }
        let is_known = !world.is_removed || world.members.iter().any(|member| member.saw_removal);
        world.settle();
        prop_assert!(!world.serves_a_second_cluster() || !is_known, "{world:?}");
        if !matches!(world.disk, Disk::Member | Disk::Second(_)) {
            // The remedies in the node's log suffice: an address to join, or removal of the lost member.
            if let Disk::Claimed(claim) = &mut world.disk {
                claim.peer_addrs = vec!["n2:1".into()];
            }
            world.step(&Step::Remove);
            world.settle();
            prop_assert_eq!(&world.disk, &Disk::Admitted, "{:?}", world);
        }
    }
}

/// A foreign cluster whose member is at another address dials a new single node.
#[test]
fn a_single_node_serves_while_the_dialled_member_is_alive_elsewhere() {
    let target = |contact| DialTarget { name: "n1".into(), token: DEFAULT_TOKEN.into(), peer_addrs: vec![], contact };
    let decided = |state, contact| classify_dial(state, "n1", DEFAULT_TOKEN, Some(&target(contact)));
    for contact in [Contact::NotYet, Contact::Lately] {
        assert_eq!(decided(SingleNodeState::InDoubt, contact), DialReaction::Ignore);
    }
    // The member was down for a while, and is back.
    assert_eq!(decided(SingleNodeState::InDoubt, Contact::Lost), DialReaction::Refuse);
    assert_eq!(decided(SingleNodeState::Refusing, Contact::Lately), DialReaction::Serve);
}
