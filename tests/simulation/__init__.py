"""Deterministic simulation: complete nodes on virtual time, with network and disk faults."""

from tests.tiers.compiled import import_source

import_source()
