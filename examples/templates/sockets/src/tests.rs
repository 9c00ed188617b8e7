//! Runs three of these nodes, each on a thread.

use std::fs;
use std::sync::mpsc::Sender;
use std::thread::{JoinHandle, spawn};
use std::time::Duration;

use super::*;

struct Server {
    requests: Sender<Option<Request<Counter>>>,
    thread: JoinHandle<Result<()>>,
}

impl Server {
    fn ask<T>(&self, request: impl FnOnce(Sender<T>) -> Request<Counter>) -> T {
        let (answer, answered) = channel();
        self.requests.send(Some(request(answer))).unwrap();
        answered.recv().unwrap()
    }

    /// Returns the count after a write. A restart or a new leader can fail an attempt.
    fn write(&self) -> u64 {
        (0..20)
            .find_map(|_| self.ask(|to| Request::write("+1", move |it| to.send(it.ok()).unwrap())))
            .unwrap()
    }

    fn stop(self) {
        self.requests.send(None).unwrap();
        self.thread.join().unwrap().unwrap();
    }
}

#[test]
fn a_node_returns_after_a_wiped_disk_and_after_a_flipped_byte() {
    let dir = tempfile::tempdir().unwrap();
    let listeners = [(); 3].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
    let settings = |id: u64| {
        let members = (1..).zip(listeners.iter().map(|it| it.local_addr().unwrap().to_string()));
        let mut settings = NodeSettings::new(id, dir.path().join(id.to_string()), members);
        (settings.tick, settings.log) =
            (Duration::from_millis(30), slog::Logger::root(slog::Discard, slog::o!()));
        settings
    };
    let start = |id: u64| {
        let (transport, _) = Transport::new(listeners[id as usize - 1].try_clone().unwrap()).unwrap();
        let (settings, (requests, clients)) = (settings(id), channel());
        Server { requests, thread: spawn(move || serve(settings, transport, &clients)) }
    };
    (1..=3).for_each(|id| settings(id).bootstrap().unwrap());
    let [first, second, mut third] = [1, 2, 3].map(start);
    let (data, mut count) = (settings(3).data_dir, first.write().max(second.write()).max(third.write()));
    for is_wiped in [true, false] {
        third.stop();
        if is_wiped {
            fs::remove_dir_all(&data).unwrap();
        } else {
            let mut content = fs::read(data.join("IDENTITY")).unwrap();
            content[20] ^= 1;
            fs::write(data.join("IDENTITY"), content).unwrap();
        }
        assert!(first.write() > count);
        third = start(3);
        assert!(std::mem::replace(&mut count, third.write()) + 2 <= count);
    }
    assert!(data.join("set-aside-1").exists());
    [first, second, third].into_iter().for_each(Server::stop);
}
