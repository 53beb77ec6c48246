"""Runs the training on an instrumented build; `RESPKV_COMPILE=pgo` calls this."""

from bench.training.servers import train

train(repeats=4)
