"""A script that is too large for the limit that `conftest.py` sets."""

UNDONE = "The script was undone, so nothing was changed"
KEYS = ["2", "{a}due", "{a}queue"]
JOBS = [b"job %d" % number for number in range(30)]
# As in Laravel, it removes all jobs before it queues the first.
MOVE = """
    local due = redis.call('LRANGE', KEYS[1], 0, -1)
    redis.call('DEL', KEYS[1])
    for _, job in ipairs(due) do redis.pcall('RPUSH', KEYS[2], job) end
    return #due
"""
TOO_MANY = ["EVAL", MOVE, *KEYS]


def undo_count(cluster):
    return sum(node.log_text().count("has reached a limit") for node in cluster.nodes)
