"""What scripts have had since Redis 7.2, and the edges of their API."""

from tests.data.commands.comparison import replies_test
from tests.data.commands.reference import REDIS_8, VALKEY
from tests.harness.simulated import SimulatedReplicatedCluster, SimulatedServer


def _evals(scripts: str) -> str:
    return "\n".join(f'EVAL "{line.strip()}" 0' for line in scripts.strip().splitlines())


WAITS = """
    return redis.call('BLPOP', 'list', 0)
    return redis.call('BRPOP', 'none', 'list', 0)
    return redis.call('BLMOVE', 'list', 'other', 'LEFT', 'LEFT', 0)
    return redis.call('BRPOPLPUSH', 'list', 'other', 0)
    return redis.call('BZPOPMIN', 'zset', 0)
    return redis.call('BZPOPMAX', 'zset', 0)
    return redis.call('XREAD', 'BLOCK', 0, 'STREAMS', 'stream', 0)
    return redis.call('XREAD', 'BLOCK', 0, 'STREAMS', 'stream', '$')
    return redis.call('XREADGROUP', 'GROUP', 'g', 'c', 'BLOCK', 0, 'STREAMS', 'stream', '>')
    return redis.call('WAIT', 1, 0)
    """
FILL = "RPUSH list a b c d\nZADD zset 1 a 2 b\nXADD stream 1-1 f v\n"
test_replies_match_valkey = replies_test(
    {
        "calls that would block": f"""XGROUP CREATE stream g 0 MKSTREAM
            {_evals(WAITS)}
            {FILL}{_evals(WAITS)}
            LRANGE other 0 -1""",
        "os": _evals("""
            local names = {} for name in pairs(os) do names[#names + 1] = name end return names
            local began = os.clock() while os.clock() < began + 0.002 do end return type(began)
            """),
        "os in a function": """
            FUNCTION LOAD "#!lua name=l\\nredis.register_function('f', function() return type(os.clock()) end)"
            FCALL f 0
            FUNCTION FLUSH
            """,
        "caught errors": _evals("""
            return redis.pcall('WAIT', 'x', 0)
            return redis.pcall('WAIT', 1, -1)
            return redis.pcall('BLPOP', 'list', -1)
            return redis.pcall('PING', 'a', 'b')
            return redis.pcall('SELECT', 2^40)
            return redis.pcall().ignore_error_stats_update
            return select(2, xpcall(function() redis.call('INCRBY', 'a', 'x') end, function(e) return {e.err, e.line} end))
            """),
        "arguments of other types": _evals("""
            return redis.log('0', 'text')
            return redis.set_repl('3')
            return redis.setresp(2.5)
            """),
        "error_reply": _evals("""
            return redis.error_reply('A ' .. string.char(13, 10, 98, 10)).err
            return redis.error_reply(string.char(97, 0, 32, 98)).err
            return redis.error_reply(string.char(97, 32, 98, 0, 99)).err
            """),
        "huge integers": _evals("""
            return cmsgpack.unpack(string.char(207, 255, 255, 255, 255, 255, 255, 255, 254))
            return (pcall(cmsgpack.unpack, string.char(196, 1, 97)))
            return struct.pack('I8I8I8I8', 2^64, -2^63 - 4096, 1/0, 0/0)
            return struct.size('c2147483647')
            return {struct.unpack('<i9>i12i14i9', string.rep(string.char(1, 0, 129), 15))}
            return {struct.unpack('>i9i10', string.rep(string.char(0), 8) .. 'a' .. string.rep(string.char(0), 8) .. 'bc')}
            return struct.pack('!bi3bI7bi4', 1, 2, 3, 4, 5, 6)
            """),
        "server.register_function": """
            FUNCTION LOAD "#!lua name=l\\nserver.register_function()"
            FUNCTION LOAD "#!lua name=l\\nserver.register_function{function_name='f'}"
            """,
    },
    VALKEY,
)

test_errors_match_redis = replies_test(
    {
        "shared tables": _evals("""
            os.clock = nil
            os.exit()
            return getmetatable('').__index == string
            getmetatable('').__index = 1
            getmetatable(_G).__index = {}
            rawset(getmetatable(''), 'a', 1)
            return getmetatable(string)
            """),
        "error tables": _evals("""
            error({err = 1})
            error({err = 'MINE text', source = 'elsewhere', line = '3'})
            """),
        "wrong arguments": _evals("""
            return redis.log(4, 'text')
            return redis.set_repl()
            return redis.acl_check_cmd('GET')
            return redis.acl_check_cmd('GET', {})
            return struct.unpack('b', 'a', -1)
            return struct.unpack('>', 'a', 3)
            return struct.unpack('<?', 'a')
            return struct.pack('=b', 1)
            return struct.size('zb')
            """),
        "first lines": """
            EVAL "#!lua flags='no-writes'\\nreturn redis.call('DEL', 'a')" 0
            EVAL "#!lua flags='no-writes\\nreturn 1" 0
            EVAL "#!lua flags=no-writes,\\nreturn 1" 0
            EVAL "\\x1bLua" 0
            EVALSHA short -1
            """,
    },
    REDIS_8,
)


def test_a_blocking_call_of_a_script_blocks_no_replica() -> None:
    with SimulatedReplicatedCluster() as cluster:
        node = cluster.followers()[0]
        pop = ["EVAL", "return redis.call('BLPOP', KEYS[1], 0)", "1", "jobs"]
        replies = node.pipeline(
            pop, "RPUSH jobs a b", pop, ["EVAL", "return redis.call('WAIT', 2, 0)", "0"]
        )
        assert replies == [None, 2, [b"jobs", b"a"], 0]
        cluster.advance(1)
        for each in cluster.nodes:
            assert each.pipeline("READONLY", "LRANGE jobs 0 -1")[1] == [b"b"]


def test_the_error_of_a_call_is_counted_once() -> None:
    with SimulatedServer() as server:
        node = server.nodes[0]
        node.call("SET", "text", "a")
        node.call("EVAL", "redis.pcall('LPOP', 'text') redis.pcall('LPOP', 'text')", "0")
        node.call("EVAL", "return redis.call('LPOP', 'text')", "0")
        node.call("EVAL_RO", "return redis.pcall('DEL', 'text')", "0")
        info = node.call("INFO", "errorstats", "commandstats").decode()
        fields = dict(line.split(":") for line in info.split() if ":" in line)
        assert (fields["errorstat_WRONGTYPE"], fields["errorstat_ERR"]) == ("count=3", "count=1")
        assert fields["cmdstat_lpop"].endswith("rejected_calls=0,failed_calls=3")
        assert fields["cmdstat_del"].endswith("rejected_calls=1,failed_calls=0")
        assert fields["cmdstat_eval_ro"].endswith("rejected_calls=0,failed_calls=1")


def test_a_denied_call_names_its_cause() -> None:
    with SimulatedServer() as server:
        node = server.nodes[0]
        node.pipeline("ACL SETUSER default resetkeys resetchannels -set")
        for call, reason in {
            "'SET', 'k', 1": b"User default has no permissions to run the 'set' command",
            "'GET', 'k'": b"No permissions to access a key",
            "'PUBLISH', 'c', 1": b"No permissions to access a channel",
        }.items():
            reply = node.call("EVAL", f"return redis.pcall({call}).err", "0")
            assert reply == b"ERR ACL failure in script: " + reason
