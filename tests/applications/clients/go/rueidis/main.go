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
	lockerOption.KeyValidity = driver.Lease
	client := driver.Must(rueidis.NewClient(option))
	locker := driver.Must(rueidislock.NewLocker(lockerOption))
	var holds sync.Map // by token

	return driver.Operations{
		"push": func(ctx context.Context, key, value string) error {
			return client.Do(ctx, client.B().Rpush().Key(key).Element(value).Build()).Error()
		},
		"lock": func(ctx context.Context, key, token string) error {
			held, release, err := locker.TryWithContext(ctx, key)
			if err == nil {
				holds.Store(token, hold{held, release})
			} else if errors.Is(err, rueidislock.ErrNotLocked) {
				return driver.ErrTaken
			}
			return err
		},
		"unlock": func(_ context.Context, _, token string) error {
			held, _ := holds.LoadAndDelete(token)
			defer held.(hold).release()
			if held.(hold).Err() != nil {
				return driver.ErrRevoked
			}
			return nil
		},
	}
}
