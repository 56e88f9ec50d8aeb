"""A scheduler on pymesos with endless work: fills each offer with tasks that sleep for a second or two.

Usage: pymesos_endless.py CPUS HOST:PORT. Prints a line for each task that runs.
"""

import itertools
import sys

from pymesos import MesosSchedulerDriver, Scheduler

CPUS, MASTER = float(sys.argv[1]), sys.argv[2]
NUMBERS = itertools.count(1)


def task(offer):
    number = next(NUMBERS)
    return {
        "task_id": {"value": str(number)},
        "agent_id": offer["agent_id"],
        "name": "sleep",
        "command": {"value": "sleep 1.%d" % (3 * number % 10)},
        "resources": [
            {"name": "cpus", "type": "SCALAR", "scalar": {"value": CPUS}},
            {"name": "mem", "type": "SCALAR", "scalar": {"value": 32}},
        ],
    }


def amount(offer, name):
    return sum(it["scalar"]["value"] for it in offer["resources"] if it["name"] == name)


class Endless(Scheduler):
    def resourceOffers(self, driver, offers):
        for offer in offers:
            count = int(min(amount(offer, "cpus") // CPUS, amount(offer, "mem") // 32))
            if count:
                driver.launchTasks(offer["id"], [task(offer) for _ in range(count)])
            else:
                driver.declineOffer(offer["id"])

    def statusUpdate(self, driver, status):
        if status["state"] == "TASK_RUNNING":
            print("running", status["task_id"]["value"], flush=True)


MesosSchedulerDriver(Endless(), {"user": "root", "name": "endless"}, MASTER).run()
