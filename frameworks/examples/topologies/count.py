"""A bolt of pystorm: counts the words it gets."""
from collections import Counter
from typing import Any

from pystorm import Bolt


class Count(Bolt):
    def initialize(self, conf: object, context: object) -> None:
        self.counts: Counter[str] = Counter()

    def process(self, tup: Any) -> None:
        word = tup.values[0]
        self.counts[word] += 1
        self.emit([word, self.counts[word]])


if __name__ == "__main__":
    Count().run()
