"""Times of one fixed program on a cluster of Spark: see `spark` beside it."""

import sys
import time

from pyspark.sql import SparkSession

marks = [time.time()]


def took(what: str) -> None:
    marks.append(time.time())
    print(f"{sys.argv[1]:<22}{what:<38}{marks[-1] - marks[-2]:8.1f} s", flush=True)


spark = SparkSession.builder.appName("fixed").getOrCreate()
took("a context")
spark.range(0, 2, 1, 2).count()
took("the first job, with its executors")
spark.range(0, 200_000_000, 1, 8).selectExpr("id % 100 as k").groupBy("k").count().count()
took("200 million rows in 8 parts")
for which in ["1,000 tiny tasks", "1,000 more"]:
    spark.range(0, 1000, 1, 1000).count()
    took(which)
spark.stop()
