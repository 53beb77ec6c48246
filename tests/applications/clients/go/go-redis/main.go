// The driver for go-redis, with its connection pool.
package main

import (
	"context"
	"time"

	"clients/driver"

	"github.com/redis/go-redis/v9"
)

var push = redis.NewScript(driver.Push)
var unlock = redis.NewScript("return redis.call('GET', KEYS[1]) == ARGV[1] and redis.call('DEL', KEYS[1]) or 0")

func main() {
	driver.Run(connect)
}

func connect(kind string, addresses []string) driver.Operations {
	// begin docs/clients.md
	var client redis.UniversalClient
	switch kind {
	case "plain":
		client = redis.NewClient(&redis.Options{Addr: addresses[0]})
	case "sentinel":
		client = redis.NewFailoverClient(&redis.FailoverOptions{
			MasterName: "mymaster", SentinelAddrs: addresses,
			ReadTimeout: 2 * time.Second, MaxRetries: 1, DialTimeout: 15 * time.Second,
		})
	case "cluster":
		client = redis.NewClusterClient(&redis.ClusterOptions{Addrs: addresses, ClusterStateReloadInterval: time.Second})
	}
	// end
	switch kind {
	case "default":
		client = redis.NewClient(&redis.Options{Addr: addresses[0]})
	case "cached":
		client = redis.NewClient(&redis.Options{Addr: addresses[0], ClientSideCacheConfig: &redis.ClientSideCacheConfig{}})
	}

	return driver.Operations{
		"push": func(ctx context.Context, key, value string) (int64, error) {
			return client.RPush(ctx, key, value).Result()
		},
		"lock": func(ctx context.Context, key, token string) (int64, error) {
			acquired, err := client.SetNX(ctx, key, token, driver.Lease).Result()
			if err == nil && !acquired {
				return 0, driver.ErrTaken
			}
			return 0, err
		},
		"unlock": func(ctx context.Context, key, token string) (int64, error) {
			return unlock.Run(ctx, client, []string{key}, token).Int64()
		},
		"pipeline": func(ctx context.Context, key, value string) (int64, error) {
			calls := client.Pipeline()
			length := calls.LLen(ctx, key)
			calls.RPush(ctx, key, value)
			_, err := calls.Exec(ctx)
			return length.Val() + 1, err
		},
		"transaction": func(ctx context.Context, key, value string) (int64, error) {
			calls := client.TxPipeline()
			calls.RPush(ctx, key, value)
			length := calls.LLen(ctx, key)
			_, err := calls.Exec(ctx)
			return length.Val(), err
		},
		"script": func(ctx context.Context, key, value string) (int64, error) {
			return push.Run(ctx, client, []string{key}, value).Int64()
		},
		"pop": func(ctx context.Context, key, seconds string) (int64, error) {
			switch popped, err := client.BLPop(ctx, time.Duration(driver.Number(seconds))*time.Second, key).Result(); err {
			case nil:
				return driver.Number(popped[1]), nil
			case redis.Nil:
				return 0, nil
			default:
				return 0, err
			}
		},
		"length": func(ctx context.Context, key, _ string) (int64, error) {
			return client.LLen(ctx, key).Result()
		},
	}
}
