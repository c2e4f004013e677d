package chaos

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/chaos/internal/driver"
	"github.com/quorate/quorate/chaos/internal/faultnet"
	"github.com/quorate/quorate/chaos/internal/oracle"
	"github.com/quorate/quorate/chaos/internal/workload"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

const (
	// recoveryWait bounds each wait for the cluster to recover or to change.
	recoveryWait = driver.Timeout
	silencePause = 15 * time.Second // time between cuts of worker connections
	// edgeFaultFactor is how much longer full disks and thin links last in an edge run.
	edgeFaultFactor = 3
)

// nemesis injects faults. It repairs each node fault before the next one.
type nemesis struct {
	*run
	admin   *client.Client
	done    map[string]int // number of injected faults, by kind
	damaged map[string]int // damaged files since the node's repair history was empty, by node ID
	added   int            // number of nodes added
	probes  int            // number of clock probes
}

// inject injects at least atLeast faults, and continues with the list until the deadline. It returns an
// error only if the cluster does not recover.
func (n *nemesis) inject(ctx context.Context, faults []fault, atLeast int, deadline time.Time) error {
	for i, f := range faults {
		if i >= atLeast && time.Now().After(deadline) {
			break
		}
		if !n.supports(f.kind) {
			continue
		}
		if !pause(ctx, f.wait) {
			break
		}
		if n.workload != nil {
			n.workload.AwaitIdleAgents(ctx)
		}
		if f.kind == formatBarrier {
			if err := n.awaitFormat(ctx, f.format); err != nil {
				return err
			}
			n.progress.Printf("every shard has format %d", f.format)
			continue
		}
		if err := n.injectOne(ctx, f); err == nil {
			n.done[string(f.kind)]++
		} else if ctx.Err() == nil {
			n.log.Report(oracle.RuleOperation, "%s: %v", f.kind, err)
		}
		if err := n.awaitReady(ctx); err != nil {
			return fmt.Errorf("chaos: after %s: %w", f.kind, err)
		}
	}
	return ctx.Err()
}

func (n *nemesis) supports(k faultKind) bool {
	if !n.cfg.selects(k) || n.cfg.Spare && k.victims() == len(n.ids) {
		return false
	}
	switch k {
	case powerCut, powerCutAll:
		return n.processes != nil && n.processes.noVolumes == nil
	case flipBit, truncateFile:
		return !n.cfg.pollingOnly && n.processes != nil
	case staleCopy, damageLog:
		return n.processes != nil
	case partition, oneWay, unplugNode:
		return !n.cfg.pollingOnly
	case rotateKey, replaceNode: // these need an operator
		return !n.cfg.pollingOnly && !n.cfg.Edge
	case fullDisk:
		return !n.cfg.pollingOnly && n.processes != nil && canFillDisks
	case thinLink:
		return !n.cfg.pollingOnly && n.processes != nil
	case wrongClock, wrongClocks:
		_, ok := n.target.(ClockSetter)
		return !n.cfg.pollingOnly && ok && (n.processes == nil || n.processes.setsClocks)
	}
	return true
}

// victim returns the index of the member that leads the fault's shard.
func (n *nemesis) victim(ctx context.Context, f fault) int {
	if f.kind == upgradeNode {
		return f.node
	}
	v, _ := n.admin.Cluster(ctx) // without a leader, any member will do
	for _, s := range v.Shards {
		if i := slices.Index(n.ids, s.Leader); s.Shard == f.shard && i >= 0 {
			return i
		}
	}
	return int(f.shard) % len(n.ids)
}

func (n *nemesis) injectOne(ctx context.Context, f fault) error {
	ctx, cancel := context.WithTimeout(ctx, 2*repairWait+recoveryWait)
	defer cancel()
	i := n.victim(ctx, f)
	if n.cfg.Spare && !f.kind.silent() && f.kind != thinLink && (i == 0 || f.kind == killTwo) {
		i = 1
	}
	switch {
	case f.kind == flipBit, f.kind == truncateFile:
		i = n.withRepairsLeft(i)
	case f.kind == rotateKey:
		n.progress.Printf("rotate the cluster key")
		return n.rotate(ctx)
	case f.kind == replaceNode:
		n.progress.Printf("replace %s", n.ids[i])
		return n.replaceMember(ctx, i)
	case f.kind.silent() && n.workload != nil:
		n.workload.Pin(ctx, n.nodes[i].Base, f.shard)
	}
	if n.cfg.Edge && (f.kind == thinLink || f.kind == fullDisk) {
		f.down *= edgeFaultFactor
	}
	victims := slices.Concat(n.ids[i:], n.ids[:i])[:f.kind.victims()]
	n.progress.Printf("%-5s %s for %v", f.kind, strings.Join(victims, ", "), f.down.Round(time.Millisecond))
	switch {
	case f.kind.silent():
		n.isolate(ctx, f, victims[0])
		return nil
	case f.kind == thinLink:
		defer n.processes.Throttle(victims[0], thinLinkBytes)()
		pause(ctx, f.down)
		return nil
	case f.kind == fullDisk:
		return n.fillDisk(ctx, f, victims[0])
	case f.kind == flipBit, f.kind == truncateFile:
		return n.damageFile(ctx, f, i)
	case f.offset != 0:
		n.progress.Printf("      the clock is off by %v at boot", f.offset)
		return n.bootWithWrongClock(ctx, f, victims)
	}
	err := n.restart(ctx, f, victims)
	if err == nil && (f.kind == staleCopy || f.kind == damageLog) {
		if err = n.awaitReady(ctx); err == nil {
			err = awaitRecovered(ctx, n.nodes[i])
		}
	}
	return err
}

// isolate blocks a node's traffic for a while, without closing its connections.
func (n *nemesis) isolate(ctx context.Context, f fault, id string) {
	switch f.kind {
	case freezeLeader:
		defer n.target.Freeze(id)()
	case unplugNode:
		defer n.unplug(id)()
	default:
		for _, peer := range n.ids {
			if peer != id && (f.kind == partition || f.inbound) {
				defer n.target.Cut(peer, id)()
			}
			if peer != id && (f.kind == partition || !f.inbound) {
				defer n.target.Cut(id, peer)()
			}
		}
	}
	pause(ctx, f.down)
}

func (n *nemesis) unplug(host string) (heal func()) {
	in, out := n.target.Cut(faultnet.Any, host), n.target.Cut(host, faultnet.Any)
	return func() {
		in()
		out()
	}
}

// silenceWorkers periodically cuts workers' connections, independently of node faults.
func (n *nemesis) silenceWorkers(ctx context.Context) {
	for more := n.workload != nil; more; more = pause(ctx, silencePause) {
		n.workload.Silence(ctx, func(host string) func() {
			n.progress.Printf("cut the connection of worker %s", host)
			return n.unplug(host)
		})
	}
}

// restart stops nodes, waits, and starts them again. It starts them even if stopping them failed.
func (n *nemesis) restart(ctx context.Context, f fault, victims []string) (err error) {
	if f.kind == powerCut || f.kind == powerCutAll {
		err = n.processes.cutPower(victims)
	}
	for _, id := range victims {
		if f.kind == stopLeader || f.kind == upgradeNode {
			err = errors.Join(err, n.target.Stop(ctx, id))
		} else {
			n.target.Kill(id)
		}
	}
	switch f.kind {
	case upgradeNode:
		n.cluster.Node(victims[0]).Binary = n.cfg.Binary
	case staleCopy:
		err = n.restoreStaleCopy(ctx, n.cluster.Node(victims[0]))
	case damageLog:
		err = errors.Join(flipLastBit(filepath.Join(n.cluster.Node(victims[0]).Data, "log")), n.processes.syncVolume(victims[0]))
	}
	pause(ctx, f.down)
	for _, id := range victims {
		err = errors.Join(err, n.target.Start(id))
	}
	return err
}

// awaitReady waits until every member reports that it is ready.
func (n *nemesis) awaitReady(ctx context.Context) error {
	return workload.Await(ctx, recoveryWait, n.checkReady)
}

func (n *nemesis) checkReady(ctx context.Context) error {
	for i, c := range n.nodes {
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, c.Base+"/readyz", nil)
		if err != nil {
			return err
		}
		resp, err := c.HTTP.Do(req)
		if err != nil {
			return fmt.Errorf("%s is not ready: %w", n.ids[i], err)
		}
		resp.Body.Close()
		if resp.StatusCode != http.StatusOK {
			return fmt.Errorf("%s is not ready: %s", n.ids[i], resp.Status)
		}
	}
	return nil
}

// pause waits for d and returns false if ctx is done first.
func pause(ctx context.Context, d time.Duration) bool { return workload.Sleep(ctx, d) }

// rotate replaces the cluster key and waits until the old one is invalid.
func (n *nemesis) rotate(ctx context.Context) error {
	if err := n.target.RotateKey(ctx); err != nil {
		return err
	}
	return workload.Await(ctx, recoveryWait, func(ctx context.Context) error {
		r, err := n.admin.KeyRotation(ctx)
		if err == nil && r.Stage != api.KeyDone {
			err = fmt.Errorf("the key rotation waits for %v", r.WaitsFor)
		}
		return err
	})
}

// addNodes starts new nodes and waits until they are members.
func (n *nemesis) addNodes(ctx context.Context, count int) (ids []string, _ error) {
	for range count {
		n.added++
		id := fmt.Sprint("n", len(n.ids)+n.added)
		if _, err := n.admin.AddNode(ctx, id, ""); err != nil {
			return nil, err
		}
		if err := n.target.Start(id); err != nil {
			return nil, err
		}
		ids = append(ids, id)
	}
	for _, id := range ids {
		if err := n.awaitMembership(ctx, id, "member"); err != nil {
			return nil, err
		}
	}
	return ids, nil
}

// replaceMember adds a node and removes the i-th member.
func (n *nemesis) replaceMember(ctx context.Context, i int) error {
	added, err := n.addNodes(ctx, 1)
	if err != nil {
		return err
	}
	return n.removeMember(ctx, n.ids[i], func() error {
		n.replace(i, added[0])
		return nil
	})
}

// removeMember removes a node, and calls meanwhile when its replicas have begun to move.
func (n *nemesis) removeMember(ctx context.Context, old string, meanwhile func() error) error {
	if n.processes != nil {
		n.processes.expectExit(old) // a removed node stops by itself
		delete(n.processes.advertised, old)
	}
	if _, err := n.admin.ChangeNode(ctx, old, "remove"); err != nil {
		return err
	}
	err := errors.Join(meanwhile(), n.awaitMembership(ctx, old, "removed"))
	n.target.Kill(old)
	if n.processes != nil {
		err = errors.Join(err, n.processes.closeVolume(old))
	}
	return err
}

func (n *nemesis) awaitMembership(ctx context.Context, id, state string) error {
	return workload.Await(ctx, recoveryWait, func(ctx context.Context) error {
		list, err := n.admin.Nodes(ctx)
		if err == nil && !slices.ContainsFunc(list.Nodes, func(x api.ClusterNode) bool { return x.NodeID == id && x.State == state }) {
			err = fmt.Errorf("%s did not reach the state %s: %+v", id, state, list.Nodes)
		}
		return err
	})
}

// restore kills the cluster and restores a backup that was taken before the latest effects.
func (n *nemesis) restore(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 2*finalReadWait+4*n.cfg.Drain)
	defer cancel()
	var path string
	backup := func(ctx context.Context, advance func()) (err error) {
		path, err = n.slowBackup(ctx, advance)
		return err
	}
	err := n.workload.AcrossRestore(ctx, backup, func(ctx context.Context) error {
		n.progress.Printf("restoring a backup")
		for _, id := range n.ids {
			n.target.Kill(id)
		}
		if err := n.target.Restore(ctx, path, n.ids); err != nil {
			return err
		}
		return n.awaitReady(ctx)
	})
	if err != nil {
		return err
	}
	return n.affinity.CheckRestored(ctx)
}

// probeAuthentication adds a node to the restored cluster, and checks that all nodes require a token.
func (n *nemesis) probeAuthentication(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, finalReadWait)
	defer cancel()
	added, err := n.addNodes(ctx, 1)
	if err != nil {
		return err
	}
	for _, id := range append(added, n.ids...) {
		if err := n.workload.ProbeAuthentication(ctx, id, n.target.Nodes()[id]); err != nil {
			return err
		}
	}
	return nil
}
