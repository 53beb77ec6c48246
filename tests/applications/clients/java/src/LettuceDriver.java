import io.lettuce.core.RedisClient;
import io.lettuce.core.RedisURI;
import io.lettuce.core.ScriptOutputType;
import io.lettuce.core.SetArgs;
import io.lettuce.core.api.StatefulRedisConnection;
import io.lettuce.core.api.sync.RedisCommands;
import io.lettuce.core.cluster.ClusterClientOptions;
import io.lettuce.core.cluster.ClusterTopologyRefreshOptions;
import io.lettuce.core.cluster.RedisClusterClient;
import io.lettuce.core.cluster.api.sync.RedisClusterCommands;
import io.lettuce.core.cluster.models.partitions.RedisClusterNode.NodeFlag;
import io.lettuce.core.codec.StringCodec;
import io.lettuce.core.masterreplica.MasterReplica;
import java.io.IOException;
import java.time.Duration;
import java.util.List;

/** Lettuce, with one connection for all threads. */
public class LettuceDriver extends Driver {
    private RedisClusterCommands<String, String> redis;
    private StatefulRedisConnection<String, String> shared;
    private RedisCommands<String, String> transactions, pops; // each for one thread
    private String pushSha;

    public static void main(String[] arguments) throws IOException {
        new LettuceDriver().run(arguments);
    }

    @Override
    void connect(String kind, List<String> addresses) {
        // begin docs/clients.md
        var uris = addresses.stream().map(each -> RedisURI.create("redis://" + each + "?timeout=3s")).toList();
        switch (kind) {
            case "plain" -> redis = RedisClient.create(uris.get(0)).connect().sync();
            case "sentinel" -> {
                var uri = RedisURI.builder().withSentinelMasterId("mymaster").withTimeout(Duration.ofSeconds(3));
                uris.forEach(uri::withSentinel);
                redis = MasterReplica.connect(RedisClient.create(), StringCodec.UTF8, uri.build()).sync();
            }
            case "cluster" -> {
                var refresh = ClusterTopologyRefreshOptions.builder().enablePeriodicRefresh(Duration.ofSeconds(2));
                var client = RedisClusterClient.create(uris);
                client.setOptions(ClusterClientOptions.builder()
                    .topologyRefreshOptions(refresh.build())
                    .nodeFilter(node -> !node.is(NodeFlag.FAIL) && !node.is(NodeFlag.EVENTUAL_FAIL))
                    .build());
                redis = client.connect().sync();
            }
        }
        // end
        if (kind.equals("default")) {
            var client = RedisClient.create("redis://" + addresses.get(0));
            shared = client.connect();
            redis = shared.sync();
            transactions = client.connect().sync();
            pops = client.connect().sync();
            pushSha = redis.scriptLoad(PUSH);
        }
    }

    @Override
    long push(String key, String value) {
        return redis.rpush(key, value);
    }

    @Override
    boolean lock(String key, String token) {
        return redis.set(key, token, SetArgs.Builder.nx().px(LEASE_MS)) != null;
    }

    @Override
    void unlock(String key, String token) {
        redis.eval(UNLOCK, ScriptOutputType.INTEGER, new String[] {key}, token);
    }

    @Override
    long other(String operation, String key, String value) {
        return switch (operation) {
            case "pipeline" -> {
                var length = shared.async().llen(key);
                redis.rpush(key, value);
                yield length.toCompletableFuture().join() + 1;
            }
            case "transaction" -> {
                transactions.multi();
                transactions.rpush(key, value);
                transactions.llen(key);
                yield transactions.exec().<Long>get(1);
            }
            case "script" -> redis.<Long>evalsha(pushSha, ScriptOutputType.INTEGER, new String[] {key}, value);
            case "pop" -> {
                var popped = pops.blpop(Long.parseLong(value), key);
                yield popped == null ? 0 : Long.parseLong(popped.getValue());
            }
            default -> super.other(operation, key, value);
        };
    }
}
