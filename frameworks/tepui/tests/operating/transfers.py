"""Moves money between accounts until the file `stop` exists. Prints the failures, and the total that each account must have.

Usage: transfers.py NAME HEADER-FILE. Each client keeps a connection to a machine. After a failure, it repeats the request with
the same idempotency key at the next machine. The file `confirmed` gets one byte for each confirmed transfer.
"""

import http.client
import json
import os
import sys
import threading
import time

NAME, HEADER = sys.argv[1], open(sys.argv[2]).read().strip()
ACCOUNTS = [f"{NAME}-{number}" for number in range(12)]
START = 1_000_000
totals, failures, lock = dict.fromkeys(ACCOUNTS, START), [], threading.Lock()
confirmed = open("confirmed", "wb", buffering=0)


class Client:
    def __init__(self, machine):
        self.machine, self.connection = machine, None

    def ask(self, account, message, fields, key):
        headers = dict([HEADER.split(": ")], **{"Idempotency-Key": key})
        while True:
            try:
                self.connection = self.connection or http.client.HTTPConnection(f"n{self.machine % 3 + 1}", 8000, timeout=10)
                self.connection.request("POST", f"/account/{account}/{message}", json.dumps(fields), headers)
                answer = self.connection.getresponse()
                body = answer.read()
                if answer.status == 200:
                    return json.loads(body)
                failures.append(f"{answer.status} {body}")
            except (OSError, http.client.HTTPException) as error:
                failures.append(repr(error))
            self.machine, self.connection = self.machine + 1, None
            time.sleep(0.1)


def transfer(number):
    client, count = Client(number), 0
    while not os.path.exists("stop"):
        count += 1
        sender, receiver = ACCOUNTS[(number + count) % 12], ACCOUNTS[(number + count * 5 + 1) % 12]
        amount = count % 7 + 1
        if client.ask(sender, "Transfer", {"amount": amount, "to": receiver}, f"{number}-{count}"):
            with lock:
                totals[sender] -= amount
                totals[receiver] += amount
                confirmed.write(b".")
        time.sleep(0.02)


for account in ACCOUNTS:
    Client(0).ask(account, "Deposit", {"amount": START}, "start")
threads = [threading.Thread(target=transfer, args=(number,)) for number in range(3)]
for thread in threads:
    thread.start()
for thread in threads:
    thread.join()
print(json.dumps({"failures": failures, "totals": totals}))
