import java.io.IOException;
import java.util.List;
import java.util.Set;
import redis.clients.jedis.HostAndPort;
import redis.clients.jedis.RedisClient;
import redis.clients.jedis.RedisClusterClient;
import redis.clients.jedis.RedisSentinelClient;
import redis.clients.jedis.UnifiedJedis;
import redis.clients.jedis.params.SetParams;

/** Jedis, with its connection pool. */
public class JedisDriver extends Driver {
    private UnifiedJedis redis;
    private String pushSha;

    public static void main(String[] arguments) throws IOException {
        new JedisDriver().run(arguments);
    }

    @Override
    void connect(String kind, List<String> addresses) {
        // begin docs/clients.md
        var nodes = Set.copyOf(addresses.stream().map(HostAndPort::from).toList());
        switch (kind) {
            case "plain" -> redis = RedisClient.create("redis://" + addresses.get(0));
            case "sentinel" -> redis = RedisSentinelClient.builder().masterName("mymaster").sentinels(nodes).build();
            case "cluster" -> redis = RedisClusterClient.create(nodes);
        }
        // end
        if (kind.equals("default")) {
            redis = RedisClient.create("redis://" + addresses.get(0));
            pushSha = redis.scriptLoad(PUSH);
        }
    }

    @Override
    long push(String key, String value) {
        return redis.rpush(key, value);
    }

    @Override
    boolean lock(String key, String token) {
        return redis.set(key, token, SetParams.setParams().nx().px(LEASE_MS)) != null;
    }

    @Override
    void unlock(String key, String token) {
        redis.eval(UNLOCK, 1, key, token);
    }

    @Override
    long other(String operation, String key, String value) {
        return switch (operation) {
            case "pipeline" -> {
                try (var calls = redis.pipelined()) {
                    var length = calls.llen(key);
                    var pushed = calls.rpush(key, value);
                    calls.sync();
                    pushed.get();
                    yield length.get() + 1;
                }
            }
            case "transaction" -> {
                try (var calls = redis.multi()) {
                    calls.rpush(key, value);
                    var length = calls.llen(key);
                    calls.exec();
                    yield length.get();
                }
            }
            case "script" -> (Long) redis.evalsha(pushSha, 1, key, value);
            case "pop" -> {
                var popped = redis.blpop(Integer.parseInt(value), key);
                yield popped == null ? 0 : Long.parseLong(popped.get(1));
            }
            default -> super.other(operation, key, value);
        };
    }
}
