//! The settings with which a node starts.

use raft_core::{ConfChangeV2, Config, RawNode, Standing};

use crate::cluster::{disk_with, figure_2};
use crate::helpers::*;
use crate::node::finish_all;

#[test]
fn the_settings_of_the_builder_take_effect() {
    let mut config = Config::new(id(1), 0);
    figure_2(&mut config);
    let (builder, disk) = (RawNode::builder(config), disk_with(&[1, 2, 3], &[], 0));
    assert_eq!(builder.clone().start(disk.clone()).unwrap().status().standing, Standing::Blank);

    let zones = [(id(1), 1), (id(2), 1), (id(3), 2)];
    let builder = builder.vouch_for_storage(true).vouch_for_peers(true).commit_groups(zones);
    let mut node = builder.start(disk).unwrap();
    assert_eq!(node.status().standing, Standing::Full);
    node.campaign().unwrap();
    node.step(message(2, 1, 1, granted())).unwrap();
    finish_all(&mut node);
    // No peer has shown yet that it has caught up.
    propose_change(&mut node, ConfChangeV2::add_voter(id(4)));
    for (peer, commit) in [(2, 0), (3, 1)] {
        node.step(message(peer, 1, 1, accepted(1))).unwrap();
        assert_eq!(node.commit_index(), index(commit));
    }
}
