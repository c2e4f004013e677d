package main

import (
	"context"
	"fmt"
	"net"
	"os/exec"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorate/quorate/bench"
	"github.com/quorate/quorate/bench/internal/harness"
)

// redisNote describes the Redis configuration, which follows its documentation: appendfsync always
// for durability, consumer groups and pipelining. Redis replicates asynchronously, so one server is
// compared with three Quorate nodes.
const redisNote = "streams on one server (no quorum: its replication is asynchronous), appendfsync always; XADD, XREADGROUP, XACK and XDEL in pipelines of 256"

const (
	redisProgram    = "redis-server"
	redisSubmitters = 12
	redisWorkers    = 6
	redisStream     = "tasks"
	redisGroup      = "workers"
)

func redisMissing() error {
	if _, err := exec.LookPath(redisProgram); err != nil {
		return fmt.Errorf("%s: %w", redisProgram, errNotInstalled)
	}
	return nil
}

func redisLifecycles(ctx context.Context, o Options) ([]Value, error) {
	addrs, group, err := newProcesses(1)
	if err != nil {
		return nil, err
	}
	defer group.close()
	host, port, err := net.SplitHostPort(addrs[0])
	if err != nil {
		return nil, err
	}
	err = group.start("redis", "program", redisProgram, "--bind", host, "--port", port, "--dir", group.dir, "--appendonly", "yes", "--appendfsync", "always", "--save", "")
	if err != nil {
		return nil, err
	}
	c := redis.NewClient(&redis.Options{Addr: addrs[0], PoolSize: redisSubmitters + redisWorkers + 2, ReadTimeout: time.Minute})
	defer c.Close()
	if err := harness.Retry(ctx, readyWait, func() error { return c.Ping(ctx).Err() }); err != nil {
		return nil, err
	}
	return measureQueues(ctx, o, func(int) (queue, error) {
		if err := c.Del(ctx, redisStream).Err(); err != nil {
			return nil, err
		}
		return redisQueue{c}, c.XGroupCreateMkStream(ctx, redisStream, redisGroup, "0").Err()
	})
}

type redisQueue struct{ c *redis.Client }

func (q redisQueue) submit(ctx context.Context, m *bench.Meter) error {
	return harness.ForEach(ctx, redisSubmitters, redisSubmitters, func(ctx context.Context, _ int) error {
		for {
			seq, due, ok := m.Next(ctx)
			if !ok {
				return nil
			}
			p := q.c.Pipeline()
			for i, d := range due {
				p.XAdd(ctx, &redis.XAddArgs{Stream: redisStream, Values: []any{"t", encodeTask(seq+int64(i), d)}})
			}
			if _, err := p.Exec(ctx); err != nil {
				return err
			}
			m.Submitted(due)
		}
	})
}

func (q redisQueue) work(ctx context.Context, m *bench.Meter) error {
	return harness.ForEach(ctx, redisWorkers, redisWorkers, func(ctx context.Context, i int) error {
		for ctx.Err() == nil {
			read, err := q.c.XReadGroup(ctx, &redis.XReadGroupArgs{Group: redisGroup, Consumer: fmt.Sprint(i), Streams: []string{redisStream, ">"},
				Count: lifecycleBatch, Block: 100 * time.Millisecond}).Result()
			if err == redis.Nil {
				continue
			}
			if err != nil {
				return err
			}
			if err := q.complete(ctx, m, read[0].Messages); err != nil {
				return err
			}
		}
		return nil
	})
}

func (q redisQueue) complete(ctx context.Context, m *bench.Meter, msgs []redis.XMessage) error {
	ids := make([]string, len(msgs))
	var dues []time.Duration
	for i, msg := range msgs {
		ids[i] = msg.ID
		text, _ := msg.Values["t"].(string)
		seq, due, err := decodeTask([]byte(text))
		if err != nil {
			return err
		}
		if m.First(seq) {
			dues = append(dues, due)
		}
	}
	p := q.c.Pipeline()
	p.XAck(ctx, redisStream, redisGroup, ids...)
	p.XDel(ctx, redisStream, ids...)
	if _, err := p.Exec(ctx); err != nil {
		return err
	}
	m.Completed(dues)
	return nil
}
