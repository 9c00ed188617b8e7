//! The list of groups.

use super::*;

#[test]
fn a_list_that_a_stored_snapshot_lacks_returns() {
    for keeper in 1..=3 {
        let mut cluster = Cluster::start(Plan { leases: true, ..three(CURRENT) });
        let is_listed = |it: &mut Cluster| (1..=3).all(|node| it.driver(node).groups().contains(GroupId(7)));
        cluster.driver(keeper).on_group_begun(GroupId(7));
        cluster.until(is_listed);
        for node in (1..=3).filter(|node| *node != keeper) {
            // This is the effect of a snapshot of an early format.
            let driver = cluster.driver(node);
            let book = AddressBook { groups: Default::default(), ..driver.roster.book().clone() };
            driver.roster.replace(driver.roster.conf_state().clone(), book, driver.delivery.handed());
            driver.on_book_changed(driver.applied());
        }
        cluster.until(is_listed);
    }
}

#[test]
fn many_groups_are_created_in_batches() {
    let mut cluster = Cluster::start(Plan { leases: true, ..three(CURRENT) });
    let driver = cluster.driver(1);
    (1..=1_290).for_each(|group| driver.request_bootstrap(GroupId(group), vec![id(1)]));
    for count in [256, 1_280, 1_288, 1_290] {
        cluster.until(|it| it.driver(1).groups().iter().count() == count);
    }
}
