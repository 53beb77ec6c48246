// The driver for rueidis, with rueidislock, which relies on client-side caching.
package main

import (
	"context"
	"errors"
	"net"
	"sync"
	"time"

	"clients/driver"

	"github.com/redis/rueidis"
	"github.com/redis/rueidis/rueidislock"
)

type hold struct {
	context.Context
	release context.CancelFunc
}

var push = rueidis.NewLuaScript(driver.Push)

// resultAt returns one of the results, or the first error among them.
func resultAt(at int, results []rueidis.RedisResult) rueidis.RedisResult {
	for _, each := range results {
		if each.Error() != nil {
			return each
		}
	}
	return results[at]
}

func main() {
	driver.Run(connect)
}

func connect(kind string, addresses []string) driver.Operations {
	// begin docs/clients.md
	option := rueidis.ClientOption{InitAddress: addresses, ConnWriteTimeout: 3 * time.Second}
	switch kind {
	case "sentinel":
		option.Sentinel.MasterSet = "mymaster"
		option.Sentinel.Dialer = net.Dialer{Timeout: 3 * time.Second, KeepAlive: time.Second}
		option.Sentinel.TopologyRefreshInterval = 2 * time.Second
	case "cluster":
		option.ClusterOption.ShardsRefreshInterval = 2 * time.Second
	}
	lockerOption := rueidislock.LockerOption{
		ClientOption: option, KeyMajority: 1, TryNextAfter: 3 * time.Second, NoLoopTracking: true,
	}
	// end
	if kind == "default" {
		option = rueidis.ClientOption{InitAddress: addresses}
	}
	lockerOption.KeyValidity = driver.Lease
	client := driver.Must(rueidis.NewClient(option))
	locker := driver.Must(rueidislock.NewLocker(lockerOption))
	var holds sync.Map // by token
	rpush := func(key, value string) rueidis.Completed {
		return client.B().Rpush().Key(key).Element(value).Build()
	}

	return driver.Operations{
		"push": func(ctx context.Context, key, value string) (int64, error) {
			return client.Do(ctx, rpush(key, value)).AsInt64()
		},
		"lock": func(ctx context.Context, key, token string) (int64, error) {
			held, release, err := locker.TryWithContext(ctx, key)
			if err == nil {
				holds.Store(token, hold{held, release})
			} else if errors.Is(err, rueidislock.ErrNotLocked) {
				return 0, driver.ErrTaken
			}
			return 0, err
		},
		"unlock": func(_ context.Context, _, token string) (int64, error) {
			held, _ := holds.LoadAndDelete(token)
			defer held.(hold).release()
			if held.(hold).Err() != nil {
				return 0, driver.ErrRevoked
			}
			return 0, nil
		},
		"pipeline": func(ctx context.Context, key, value string) (int64, error) {
			length, err := resultAt(0, client.DoMulti(ctx, client.B().Llen().Key(key).Build(), rpush(key, value))).AsInt64()
			return length + 1, err
		},
		"transaction": func(ctx context.Context, key, value string) (int64, error) {
			lengths, err := resultAt(3, client.DoMulti(ctx,
				client.B().Multi().Build(), rpush(key, value), client.B().Llen().Key(key).Build(), client.B().Exec().Build(),
			)).AsIntSlice()
			if err != nil {
				return 0, err
			}
			return lengths[1], nil
		},
		"script": func(ctx context.Context, key, value string) (int64, error) {
			return push.Exec(ctx, client, []string{key}, []string{value}).AsInt64()
		},
		"pop": func(ctx context.Context, key, seconds string) (int64, error) {
			command := client.B().Blpop().Key(key).Timeout(float64(driver.Number(seconds))).Build()
			switch popped, err := client.Do(ctx, command).AsStrSlice(); err {
			case nil:
				return driver.Number(popped[1]), nil
			case rueidis.Nil:
				return 0, nil
			default:
				return 0, err
			}
		},
		"length": func(ctx context.Context, key, _ string) (int64, error) {
			return client.DoCache(ctx, client.B().Llen().Key(key).Cache(), time.Hour).AsInt64()
		},
	}
}
