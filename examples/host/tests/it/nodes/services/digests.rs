//! Nodes whose state machines differ although their logs agree.

use super::machines::Durable;
use super::*;

#[tokio::test]
async fn an_initial_voter_with_another_database_stops_and_keeps_it() {
    // The first node leads.
    for odd in [1, 3] {
        let site = Site::new(3);
        site.places[odd - 1].files.lock().unwrap().0 = 100;
        let mut nodes = Vec::new();
        for (number, place) in (1..=3).zip(&site.places) {
            let options =
                Options { election_ticks: if number == 1 { 20 } else { 100 }, ..site.options(number) };
            nodes.push(
                crate::builder(options).detect_divergence(true).start(Durable::at(place)).await.unwrap(),
            );
        }
        let reason = soon(nodes.remove(odd - 1).ended()).await.unwrap_err();
        assert!(reason.contains("a majority has another state"), "{reason}");
        assert_eq!(site.places[odd - 1].files.lock().unwrap().0, 100);
        let refusal = site.start::<Durable>(odd).await.unwrap_err().to_string();
        assert!(refusal.contains("has diverged"), "{refusal}");
        stop(nodes).await;
    }
}
