"""A spout of pystorm: words without end, each sent again if it fails."""
from itertools import count, cycle

from pystorm import ReliableSpout

TEXT = "to be or not to be that is the question"


class Words(ReliableSpout):
    def initialize(self, conf: object, context: object) -> None:
        self.words = cycle(TEXT.split())
        self.ids = count()

    def next_tuple(self) -> None:
        self.emit([next(self.words)], tup_id=next(self.ids))


if __name__ == "__main__":
    Words().run()
