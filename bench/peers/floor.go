package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"strconv"

	"github.com/quorate/quorate/bench"
	"github.com/quorate/quorate/bench/internal/harness"
)

// floorContender shows what the machine allows in the shape of the fleet workload. See floor_node.go.
var floorContender = Contender{
	Name: "floor",
	Note: "not a queue, but an upper bound: three processes that only forward the same bytes and fsync them in groups, " +
		"without Raft, state, parsing or hashing",
	Run: func(ctx context.Context, o Options) ([]Value, error) {
		return measureCases(o, fleetCases, func(cfg bench.FleetConfig) (float64, error) { return measureFloor(ctx, cfg) })
	},
}

func measureFloor(ctx context.Context, cfg bench.FleetConfig) (float64, error) {
	addrs, group, err := newProcesses(floorNodes)
	if err != nil {
		return 0, err
	}
	defer group.close()
	for i := range addrs {
		name := fmt.Sprint("floor-", i)
		args := append([]string{strconv.Itoa(i), filepath.Join(group.dir, name)}, addrs...)
		if err := group.start(name, "floor-node", args...); err != nil {
			return 0, err
		}
	}
	for _, addr := range addrs { // a node listens once its log is allocated
		c, err := dialFloor(ctx, addr)
		if err != nil {
			return 0, err
		}
		c.Close()
	}
	r, err := bench.MeasureFleet(ctx, cfg, floorFleet(addrs))
	return r.PerSecond, err
}

// floorConn is a connection to a floor node. It implements [bench.FleetSubmitter].
type floorConn struct {
	conn   net.Conn
	reader *bufio.Reader
}

func dialFloor(ctx context.Context, addr string) (c floorConn, err error) {
	err = harness.Retry(ctx, readyWait, func() (err error) {
		c.conn, err = net.Dial("tcp", addr)
		return err
	})
	c.reader = bufio.NewReaderSize(c.conn, 8<<10)
	return c, err
}

func (c floorConn) send(kind byte, body []byte) error {
	_, err := c.conn.Write(newFloorFrame(kind, body))
	return err
}

func (c floorConn) Submit(_ context.Context, _ string, input []byte) error {
	if err := c.send(floorTask, input); err != nil {
		return err
	}
	_, err := readFloorFrame(c.reader)
	return err
}

func (c floorConn) Close() { _ = c.conn.Close() } // nothing is buffered

// floorFleet is the floor as a [bench.FleetQueue]. It holds the nodes' addresses.
type floorFleet []string

func (f floorFleet) Submitter(ctx context.Context, i int) (bench.FleetSubmitter, error) {
	return dialFloor(ctx, f[i%len(f)])
}

func (f floorFleet) Agent(ctx context.Context, i int, perform func(context.Context, []byte) []byte, completed func([]byte)) error {
	c, err := dialFloor(ctx, f[i%len(f)])
	if err != nil {
		return err
	}
	defer c.Close()
	defer context.AfterFunc(ctx, c.Close)()
	err = c.send(floorHello, nil)
	for err == nil {
		var frame floorFrame
		frame, err = readFloorFrame(c.reader)
		switch {
		case err != nil:
		case frame.kind() == floorTask:
			err = c.send(floorResult, perform(ctx, frame.body()))
		default:
			completed(frame.body())
		}
	}
	if errors.Is(err, net.ErrClosed) {
		return nil
	}
	return err
}
