import java.io.IOException;
import java.util.List;
import java.util.concurrent.TimeUnit;
import org.redisson.Redisson;
import org.redisson.api.RScript;
import org.redisson.api.RedissonClient;
import org.redisson.client.codec.StringCodec;
import org.redisson.config.Config;
import org.redisson.config.ReadMode;

/** Redisson, with its own lock, whose contenders wait on a subscription. */
public class RedissonDriver extends Driver {
    private static final long WAIT_MS = 1000;
    private RedissonClient redis;

    public static void main(String[] arguments) throws IOException {
        new RedissonDriver().run(arguments);
    }

    @Override
    void connect(String kind, List<String> addresses) {
        if (kind.equals("default")) {
            var config = new Config();
            config.useSingleServer().setAddress("redis://" + addresses.get(0));
            redis = Redisson.create(config);
            return;
        }
        // begin docs/clients.md
        var urls = addresses.stream().map(each -> "redis://" + each).toArray(String[]::new);
        var config = new Config().setCheckLockSyncedSlaves(false).setSlavesSyncTimeout(1);
        switch (kind) {
            case "plain" -> config.useSingleServer().setAddress(urls[0]);
            case "sentinel" -> config.useSentinelServers()
                .addSentinelAddress(urls).setMasterName("mymaster").setReadMode(ReadMode.MASTER)
                .setScanInterval(200).setMasterConnectionMinimumIdleSize(2);
            case "cluster" -> config.useClusterServers()
                .addNodeAddress(urls).setReadMode(ReadMode.MASTER)
                .setScanInterval(1000).setMasterConnectionMinimumIdleSize(2);
        }
        redis = Redisson.create(config);
        // end
    }

    @Override
    long push(String key, String value) {
        // Redisson resends scripts, which most of its objects use, more readily than RPUSH.
        return redis.getScript(StringCodec.INSTANCE).<Long>eval(key, RScript.Mode.READ_WRITE,
            PUSH, RScript.ReturnType.LONG, List.of(key), value);
    }

    // The token takes the place of the thread's ID. Otherwise a thread whose unlock has failed
    // would reenter its lock, and keep it for ever.
    @Override
    boolean lock(String key, String token) {
        return redis.getLock(key)
            .tryLockAsync(WAIT_MS, LEASE_MS, TimeUnit.MILLISECONDS, Long.parseLong(token))
            .toCompletableFuture().join();
    }

    @Override
    void unlock(String key, String token) {
        redis.getLock(key).unlockAsync(Long.parseLong(token)).toCompletableFuture().join();
    }
}
