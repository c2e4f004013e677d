package gossip

import (
	"errors"
	"net"
	"slices"
	"strings"
	"time"
)

// rejoin periodically contacts seeds and known addresses that have no live member, until Close.
func (g *Gossip) rejoin() {
	wait := rejoinMin
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-g.ctx.Done():
			return
		case <-timer.C:
		case <-g.rejoinNow:
			wait = rejoinMin
		}
		missing, resolved := g.missing()
		var failed []string
		for _, m := range missing {
			if g.ctx.Err() != nil {
				return
			}
			if g.contact(m.addr) {
				g.markResponded(m.seeds)
			} else {
				failed = append(failed, m.addr)
			}
		}
		g.noteComplete(resolved, failed)
		if wait = min(2*wait, g.cfg.RejoinMax); len(missing) == 0 {
			wait = g.cfg.RejoinMax
		}
		if len(g.cfg.Seeds) > 0 && len(g.Silent()) == len(g.cfg.Seeds) {
			wait = min(wait, seedlessBackoffMax)
		}
		timer.Reset(wait)
	}
}

// missingAddr is an address without a live member, and the seeds that resolve to it.
type missingAddr struct {
	addr  string
	seeds []string
}

// missing resolves the seeds and known addresses and returns those that belong to neither a live
// member nor this node. It also returns all addresses of each name.
func (g *Gossip) missing() (out []missingAddr, resolved map[string][]string) {
	resolved = map[string][]string{}
	there := map[string]bool{g.addr: true}
	for _, m := range g.table.list() {
		there[m.Addr] = true
	}
	add := func(name string, seeds []string) {
		resolved[name] = g.resolve(name)
		for _, addr := range resolved[name] {
			at := slices.IndexFunc(out, func(a missingAddr) bool { return a.addr == addr })
			switch {
			case there[addr]:
				g.markResponded(seeds)
			case at < 0:
				out = append(out, missingAddr{addr, seeds})
			default:
				out[at].seeds = append(out[at].seeds[:len(out[at].seeds):len(out[at].seeds)], seeds...)
			}
		}
	}
	for _, name := range g.cfg.Seeds {
		add(name, []string{name})
	}
	if g.cfg.Known != nil {
		for _, name := range g.cfg.Known() {
			add(name, nil)
		}
	}
	return out, resolved
}

// markResponded marks seeds as having responded.
func (g *Gossip) markResponded(seeds []string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, name := range seeds {
		g.mu.heard[name] = true
	}
}

// Silent returns the seeds that have not responded since Open, excluding this node. A dropped
// connection does not count as a response.
func (g *Gossip) Silent() []string {
	g.mu.Lock()
	defer g.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(g.cfg.Seeds), func(name string) bool { return g.mu.heard[name] })
}

// resolve converts host:port to IP:port addresses. It replaces memberlist's resolver, whose queries
// some DNS servers ignore.
func (g *Gossip) resolve(name string) []string {
	host, portName, err := net.SplitHostPort(name)
	if err != nil {
		g.logs.warn("seed is not host:port: "+name, "error", err)
		return nil
	}
	port, err := net.DefaultResolver.LookupPort(g.ctx, "tcp", portName)
	if err != nil {
		g.logs.warn("seed has an invalid port: "+name, "error", err)
		return nil
	}
	ips, err := net.DefaultResolver.LookupIP(g.ctx, "ip", host)
	if err != nil {
		g.cfg.Logger.Debug("cannot resolve seed", "layer", layer, "seed", name, "error", err)
		return nil
	}
	out := make([]string, len(ips))
	for i, ip := range ips {
		out[i] = hostPort(ip, port)
	}
	return out
}

// contact exchanges state with addr and reports whether it succeeded.
func (g *Gossip) contact(addr string) bool {
	_, err := g.list.Join([]string{addr})
	if err != nil {
		err = unwrapMultiError(err)
	}
	switch {
	case err == nil:
		return true
	case g.ctx.Err() != nil:
	case isRefusal(err):
		g.logs.warn("seed "+addr+" rejected gossip from this node", "error", err,
			"hint", "check that both nodes use the same cluster name and gossip key")
		select {
		case g.refused <- refusal{addr, err}:
		default:
		}
	case isUnreachable(err):
		g.cfg.Logger.Debug("cannot reach seed", "layer", layer, "seed", addr, "error", err)
	default:
		g.logs.warn("seed "+addr+" closed the connection; retrying", "error", err,
			"hint", "the seed may be a proxy whose node is not up yet, or a node of another cluster that runs an older version")
	}
	return false
}

// unwrapMultiError strips the multi-error prefix from a memberlist error about a single address.
func unwrapMultiError(err error) error {
	return errors.New(strings.TrimSpace(strings.TrimPrefix(err.Error(), "1 error occurred:\n\t* ")))
}

// isUnreachable reports whether err is a dial failure or a timeout.
func isUnreachable(err error) bool {
	return strings.Contains(err.Error(), "dial ") || strings.Contains(err.Error(), "timeout")
}
