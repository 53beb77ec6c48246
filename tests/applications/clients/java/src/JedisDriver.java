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
    }

    @Override
    void push(String key, String value) {
        redis.rpush(key, value);
    }

    @Override
    boolean lock(String key, String token) {
        return redis.set(key, token, SetParams.setParams().nx().px(LEASE_MS)) != null;
    }

    @Override
    void unlock(String key, String token) {
        redis.eval(UNLOCK, 1, key, token);
    }
}
