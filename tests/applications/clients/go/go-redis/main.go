// The driver for go-redis, with its connection pool.
package main

import (
	"context"
	"time"

	"clients/driver"

	"github.com/redis/go-redis/v9"
)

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

	return driver.Operations{
		"push": func(ctx context.Context, key, value string) error {
			return client.RPush(ctx, key, value).Err()
		},
		"lock": func(ctx context.Context, key, token string) error {
			acquired, err := client.SetNX(ctx, key, token, driver.Lease).Result()
			if err == nil && !acquired {
				return driver.ErrTaken
			}
			return err
		},
		"unlock": func(ctx context.Context, key, token string) error {
			return unlock.Run(ctx, client, []string{key}, token).Err()
		},
	}
}
