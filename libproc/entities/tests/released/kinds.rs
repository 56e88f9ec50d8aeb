// The kind of entities in the stores of this folder. Included by the program that writes a store, and by the test
// that opens it.

#[derive(Default, Serialize, Deserialize)]
struct Account {
    total: u64,
    reminded: Vec<String>,
    bonuses: Replies<u64>,
}

#[derive(Serialize, Deserialize)]
enum Event {
    Deposited(u64),
    Reminded(String),
    Bonus(RequestId),
}

entity! {
    protocol Banking for Account with scope {
        fn Deposit(&mut self, amount: u64) { scope.keep(self, Event::Deposited(amount)) }
        fn DepositOnce(&mut self, request: RequestId, amount: u64) -> u64 {
            scope.once(self, request, |account, scope| {
                scope.keep(account, Event::Deposited(amount));
                account.total
            })
        }
        fn Bonus(&mut self, request: RequestId) -> Option<u64> {
            if self.bonuses.get(request).is_none() {
                scope.keep(self, Event::Bonus(request));
            }
            self.bonuses.get(request).copied()
        }
        fn Remind(&mut self, name: String, after_s: u64) { scope.remind(&name, Duration::from_secs(after_s)) }
        fn Read(&mut self) -> (u64, Vec<String>) { (self.total, self.reminded.clone()) }
        fn Token(&mut self) -> u64 { scope.token() }
        fn Delete(&mut self) { scope.delete() }
    }
}

impl Account {
    fn change(&mut self, event: Event) {
        match event {
            Event::Deposited(amount) => self.total += amount,
            Event::Reminded(name) => self.reminded.push(name),
            Event::Bonus(request) => {
                self.total += 1000;
                self.bonuses.insert(request, self.total);
            }
        }
    }
}
