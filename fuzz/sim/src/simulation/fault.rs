//! The types of faults.

macro_rules! faults {
    ($($name:ident = $text:literal: $doc:literal,)*) => {
        /// A type of fault.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Fault {
            $(#[doc = $doc] $name,)*
        }

        impl Fault {
            /// All faults.
            pub const ALL: &[Fault] = &[$(Fault::$name),*];

            /// Returns the fault with this name.
            pub fn of(text: &str) -> Option<Fault> {
                Fault::ALL.iter().copied().find(|fault| fault.text() == text)
            }

            /// Returns the name.
            pub fn text(self) -> &'static str {
                match self {
                    $(Fault::$name => $text,)*
                }
            }
        }
    };
}

faults! {
    Crash = "crash": "A node crashes and loses everything that wasn't synced.",
    Outage = "outage": "Several nodes crash at once.",
    Mend = "mend": "All links work again.",
    CutOff = "cut-off": "A node can't send, can't receive, or both.",
    Partition = "partition": "Random links fail, each in one direction, or hold back some types of messages for seconds.",
    NetworkConditions = "weather": "The probabilities of loss, duplication and delay change.",
    Reads = "reads": "Some reads of a disk fail, or must fetch the data first.",
    Stuck = "stuck": "A disk is stuck for a while.",
    Pause = "pause": "A node is paused for a while, or its clock runs too fast, too slowly or not at all.",
    CorruptDisk = "spoilt": "A disk is corrupt. Its node stops, and returns later with an empty disk.",
    Wiped = "wiped": "Disks are wiped while other nodes rely on them, often just after a vote or an acknowledgement. Their nodes may start again at once.",
    Echo = "echo": "Old messages arrive, again or for the first time, also from and to nodes that have lost their disks since.",
    Rivals = "rivals": "Nodes campaign at the same time, and again before any answer can have arrived.",
    Stranded = "stranded": "A leader with a slow disk is cut off and still accepts proposals, while its successor compacts its log.",
    LeaseRace = "lease-race": "A leader is cut off while clients read by its lease, and the other nodes campaign again and again.",
    Damage = "damage": "A state machine is damaged, and its node requests a snapshot.",
    Lie = "lie": "A disk loses a vote that it had reported as durable. Raft can't tolerate that; the fault serves to test the checks.",
}

impl Fault {
    /// Returns the faults that a cluster must tolerate: all but [`Fault::Lie`].
    pub fn to_be_borne() -> Vec<Fault> {
        Fault::ALL.iter().copied().filter(|fault| *fault != Fault::Lie).collect()
    }
}
