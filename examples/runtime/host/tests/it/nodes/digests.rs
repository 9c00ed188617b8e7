//! Nodes whose state machines differ although their logs agree.

use super::*;

#[tokio::test]
async fn an_initial_voter_with_another_database_stops_and_keeps_it() {
    // The first node leads.
    for odd in [1, 3] {
        let site = Site::new(3).await.with(|it| it.election_ticks = if it.id == 1 { 20 } else { 100 });
        site.places[odd - 1].files.lock().unwrap().0 = 100;
        let refusal = site.try_start::<Durable>(odd).await.unwrap_err().to_string();
        assert!(refusal.contains("data that the other nodes lack"), "{refusal}");

        site.places[odd - 1].overlooks_data.store(true, std::sync::atomic::Ordering::SeqCst);
        let mut nodes = site.start_voters::<Durable>().await;
        let reason = soon(nodes.remove(odd - 1).ended()).await.unwrap_err();
        assert!(reason.contains("a majority has another state"), "{reason}");
        assert_eq!(site.places[odd - 1].files.lock().unwrap().0, 100);
        let refusal = site.try_start::<Durable>(odd).await.unwrap_err().to_string();
        assert!(refusal.contains("has diverged"), "{refusal}");
        stop(nodes).await;
    }
}
