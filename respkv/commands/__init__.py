"""The data commands. Importing this package fills the command table."""

import respkv.commands.bitmaps
import respkv.commands.common.blocking
import respkv.commands.conditional_writes
import respkv.commands.generic.cluster_scan
import respkv.commands.generic.databases
import respkv.commands.generic.dump_restore
import respkv.commands.generic.expire
import respkv.commands.generic.imports
import respkv.commands.generic.keys
import respkv.commands.generic.objects
import respkv.commands.generic.scan
import respkv.commands.generic.sort
import respkv.commands.geo.basic
import respkv.commands.geo.search
import respkv.commands.hashes.basic
import respkv.commands.hashes.expire
import respkv.commands.hyperloglog.basic
import respkv.commands.increx
import respkv.commands.internal
import respkv.commands.lists
import respkv.commands.sets
import respkv.commands.streams.append
import respkv.commands.streams.entries
import respkv.commands.streams.groups
import respkv.commands.streams.idempotency
import respkv.commands.streams.idle_claims
import respkv.commands.streams.info
import respkv.commands.streams.nack
import respkv.commands.streams.pending
import respkv.commands.streams.reads
import respkv.commands.streams.references
import respkv.commands.strings
import respkv.commands.zsets.algebra
import respkv.commands.zsets.basic
import respkv.commands.zsets.pops
import respkv.commands.zsets.ranges  # noqa: F401
