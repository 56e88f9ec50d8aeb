// The kind of entities in `de7492a3.json`. Included by the program that writes this store, and by the test that opens it.

#[derive(Default, Serialize, Deserialize)]
struct Till {
    total: u64,
}

/// True in the program that writes the store.
static IS_BROKEN: std::sync::atomic::AtomicBool = std::sync::atomic::AtomicBool::new(false);

fn fail_if_broken() {
    assert!(!IS_BROKEN.load(std::sync::atomic::Ordering::Relaxed), "as planned");
}

impl Entity for Till {
    const KIND: &'static str = "till";
    const VERSION: u32 = 1;
    type Protocol = Tills;
    type Event = u64;
    fn apply(&mut self, amount: u64) {
        self.total += amount;
    }
    fn reminded(&mut self, _: &str, scope: &mut Scope<'_, Self>) {
        fail_if_broken();
        scope.keep(self, 1000);
    }
}

entity! {
    protocol Tills for Till with scope {
        fn Add(&mut self, amount: u64) { scope.keep(self, amount) }
        fn AddUnlessBroken(&mut self, amount: u64) {
            fail_if_broken();
            scope.keep(self, amount);
        }
        /// Never completes while the till is broken.
        async fn AddSlowly(&mut self, amount: u64) {
            if IS_BROKEN.load(std::sync::atomic::Ordering::Relaxed) {
                std::future::pending::<()>().await;
            }
            scope.keep(self, amount);
        }
        fn Spread(&mut self) {
            scope.post::<Till, _>("failed", AddUnlessBroken { amount: 1 });
            scope.post::<Till, _>("waiting", AddSlowly { amount: 10 });
            scope.post::<Till, _>("waiting", Add { amount: 100 });
            scope.remind("soon", std::time::Duration::ZERO);
        }
        fn Total(&mut self) -> u64 { self.total }
    }
}
