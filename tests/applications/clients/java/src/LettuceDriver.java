import io.lettuce.core.RedisClient;
import io.lettuce.core.RedisURI;
import io.lettuce.core.ScriptOutputType;
import io.lettuce.core.SetArgs;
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
    }

    @Override
    void push(String key, String value) {
        redis.rpush(key, value);
    }

    @Override
    boolean lock(String key, String token) {
        return redis.set(key, token, SetArgs.Builder.nx().px(LEASE_MS)) != null;
    }

    @Override
    void unlock(String key, String token) {
        redis.eval(UNLOCK, ScriptOutputType.INTEGER, new String[] {key}, token);
    }
}
