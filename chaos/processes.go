package chaos

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/quorate/quorate/chaos/internal/faultdisk"
	"github.com/quorate/quorate/chaos/internal/faultnet"
	"github.com/quorate/quorate/chaos/internal/oracle"
	"github.com/quorate/quorate/chaos/proc"
	"github.com/quorate/quorate/node/api"
)

// processes is a [Cluster] of child processes. In a secure cluster, each node advertises the addresses of a
// proxy, so that the run can block all traffic to and from the node.
type processes struct {
	*faultnet.Network
	cluster     *proc.Cluster
	log         *oracle.Log
	secure      bool
	setsClocks  bool // the binary has clockFlag
	advertised  map[string]advertised
	keep        bool
	volumes     map[string]*faultdisk.Volume // by node ID
	noVolumes   error                        // why the nodes have none
	token       string
	fingerprint string // fingerprint of the current CA
	watchers    sync.WaitGroup

	mu      sync.Mutex               // guards running and crashes, and is held while a process starts
	running map[string]*proc.Process // processes that should be alive, by host
	crashes int
}

type advertised struct{ api, peer, gossip string }

const (
	// maxCrashes limits how many times crashed processes are restarted.
	maxCrashes    = 20
	crashLogBytes = 64 << 10
)

func newProcesses(cfg RunConfig, log *oracle.Log) (*processes, error) {
	p := &processes{log: log, secure: cfg.Secure || !cfg.pollingOnly, advertised: map[string]advertised{}, running: map[string]*proc.Process{}}
	p.keep, p.volumes = cfg.Keep, map[string]*faultdisk.Volume{}
	if !cfg.cutsPower() {
		p.noVolumes = errors.New("the run has no power cuts")
	}
	p.setsClocks = !cfg.pollingOnly && acceptsFlag(cfg.Binary, clockFlag, "none")
	nodes := proc.Config{Binary: cmp.Or(cfg.From, cfg.Binary), Keep: cfg.Keep, Secure: p.secure, Args: []string{"--auto-approve", actionVerb + ":" + actionTarget, "--auto-approve", "pay:bank"}}
	nodes.Env = []string{"QUORATE_TASK_CACHE=2KiB"} // waiting tasks are read from disk; older releases ignore it
	if cfg.Edge {
		nodes.Shards, nodes.Args = 1, append(nodes.Args, "--preset", "edge", "--disk-policy", "prune")
	}
	nodes.Shards = cmp.Or(cfg.Shards, nodes.Shards)
	if cfg.Spare {
		nodes.Args = append(nodes.Args, "--memory-budget", spareMemoryBudget)
	}
	var err error
	p.cluster, err = proc.New(nodes)
	if err != nil {
		return nil, err
	}
	p.Network = faultnet.New(p.pids)
	return p, nil
}

// form starts the initial nodes and waits until they form a cluster.
func (p *processes) form(ctx context.Context) error {
	for _, n := range p.cluster.Nodes() {
		if err := errors.Join(p.addVolume(n), p.proxy(n)); err != nil {
			return err
		}
	}
	for _, n := range p.cluster.Nodes() {
		if err := p.Start(n.ID); err != nil {
			return err
		}
	}
	return p.cluster.AwaitFormed(ctx)
}

func (p *processes) proxy(n *proc.Node) error {
	if !p.secure { // the first release cannot advertise another address
		p.advertised[n.ID] = advertised{n.API, n.Peer, n.Gossip}
		return nil
	}
	addrs, err := proc.Addrs(3)
	if err != nil {
		return err
	}
	a := advertised{addrs[0], addrs[1], addrs[2]}
	p.advertised[n.ID] = a
	n.Args = []string{"--advertise", fmt.Sprintf("api=%s,peer=%s,gossip=%s", a.api, a.peer, a.gossip)}
	if p.setsClocks {
		n.Args = append(n.Args, clockFlag, p.clockFile(n.ID))
	}
	return errors.Join(p.Proxy(n.ID, a.api, n.API), p.Proxy(n.ID, a.peer, n.Peer), p.Proxy(n.ID, a.gossip, n.Gossip))
}

func (p *processes) Close() {
	p.mu.Lock()
	clear(p.running)
	p.mu.Unlock()
	for id := range p.volumes {
		p.Kill(id)
		if err := p.closeVolume(id); err != nil {
			p.log.Report(oracle.RuleOperation, "delete the volume of %s: %v", id, err)
		}
	}
	p.cluster.Close()
	p.watchers.Wait()
	p.Network.Close()
}

func (p *processes) pids() map[int]string {
	p.mu.Lock()
	defer p.mu.Unlock()
	pids := map[int]string{}
	for host, process := range p.running {
		pids[process.PID()] = host
	}
	return pids
}

func (p *processes) Nodes() map[string]string {
	nodes := map[string]string{}
	for id, a := range p.advertised {
		nodes[id] = a.api
	}
	return nodes
}

func (p *processes) Login(ctx context.Context) (token, fingerprint string, err error) {
	cfg, err := p.cluster.Client(ctx, "operator", api.RoleAdmin)
	if err != nil {
		return "", "", err
	}
	v, err := p.cluster.Nodes()[0].View(ctx)
	p.token, p.fingerprint = cfg.Token, v.Authority
	return p.token, p.fingerprint, err
}

func (p *processes) Listen() (net.Listener, error) { return net.Listen("tcp", "127.0.0.1:0") }

func (p *processes) Start(id string) (err error) {
	n := p.cluster.Node(id)
	if n == nil {
		if n, err = p.cluster.Add(id); err == nil {
			n.Binary = p.cluster.Nodes()[0].Binary // after an upgrade
			err = errors.Join(p.addVolume(n), p.proxy(n))
		}
		if err != nil {
			return err
		}
	}
	p.updateJoin(n)
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.supervise(id, func() (*proc.Process, error) {
		err := n.Start()
		return n.Process(), err
	})
}

// updateJoin gives a stopped node the addresses of the current members.
func (p *processes) updateJoin(n *proc.Node) {
	n.Join = nil
	for _, a := range p.advertised {
		n.Join = append(n.Join, a.gossip)
	}
}

// watch treats an exit of a running node as a crash again, after expectExit.
func (p *processes) watch(n *proc.Node) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.supervise(n.ID, func() (process *proc.Process, err error) {
		if !n.Running() {
			err = n.Start()
		}
		return n.Process(), err
	})
}

// spawn starts a client command, using the binary under test, and keeps it running until Close.
func (p *processes) spawn(host, token string, args ...string) error {
	flags := slices.IndexFunc(args, func(arg string) bool { return strings.HasPrefix(arg, "--") })
	args = slices.Concat(args[:flags], p.apiFlags(token), args[flags:])
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.supervise(host, func() (*proc.Process, error) { return p.cluster.Spawn(host, args...) })
}

func (p *processes) apiFlags(token string) []string {
	return []string{"--api", "https://" + strings.Join(slices.Sorted(maps.Values(p.Nodes())), ",https://"), "--tls-ca", p.fingerprint, "--token", token}
}

// supervise starts a process. If the process exits unexpectedly, supervise reports a violation and restarts
// it, so that the run can check the other rules. The caller must hold p.mu.
func (p *processes) supervise(host string, start func() (*proc.Process, error)) error {
	process, err := start()
	if err != nil {
		return err
	}
	p.running[host] = process
	p.log.Checked(oracle.RuleCrash)
	p.watchers.Go(func() {
		<-process.Done()
		p.mu.Lock()
		defer p.mu.Unlock()
		if p.running[host] != process {
			return
		}
		p.log.Report(oracle.RuleCrash, "%s exited by itself with code %d: %s", host, process.ExitCode(), crashReason(proc.LogTail(process.Log, crashLogBytes)))
		if p.crashes++; p.crashes > maxCrashes {
			return
		}
		if err := p.supervise(host, start); err != nil {
			p.log.Report(oracle.RuleOperation, "restart %s: %v", host, err)
		}
	})
	return nil
}

var panicPattern = regexp.MustCompile(`(?m)^((?:panic|fatal error): .*)(?s:.*?)^github.com/quorate/quorate/(.*)\(`)

var hintPattern = regexp.MustCompile(`(?m)^\s+hint: .*`)

// crashReason returns the last panic in a log and the function that panicked, or else the log's last line before any hint.
func crashReason(log []byte) string {
	if all := panicPattern.FindAllSubmatch(log, -1); all != nil {
		return fmt.Sprintf("%s, in %s", all[len(all)-1][1], all[len(all)-1][2])
	}
	log = bytes.TrimSpace(hintPattern.ReplaceAll(log, nil))
	return string(log[bytes.LastIndexByte(log, '\n')+1:])
}

// expectExit returns the node with the given ID and stops treating its exit as a crash.
func (p *processes) expectExit(id string) *proc.Node {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.running, id)
	return p.cluster.Node(id)
}

func (p *processes) Kill(id string) { p.expectExit(id).Kill() }

// Stop stops a node and waits as long as ctx allows, because a slow shutdown is not a violation.
func (p *processes) Stop(ctx context.Context, id string) error {
	return p.expectExit(id).Process().Stop(ctx)
}

// Freeze suspends a node. It ignores errors: they mean that the node has crashed, which supervise reports.
func (p *processes) Freeze(id string) (thaw func()) {
	process := p.cluster.Node(id).Process()
	_ = process.Pause()
	return func() { _ = process.Resume() }
}

// newCommand returns an operator command for the binary under test. The command gets a temporary home
// directory, so it cannot touch the user's logins and keys.
func (p *processes) newCommand(ctx context.Context, args []string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, p.cluster.Binary(), args...)
	cmd.Env = []string{"HOME=" + p.cluster.Dir()}
	return cmd
}

// command runs an operator command and decodes its output.
func (p *processes) command(ctx context.Context, out any, args ...string) error {
	var stderr bytes.Buffer
	cmd := p.newCommand(ctx, append(args, "--json"))
	cmd.Stderr = &stderr
	stdout, err := cmd.Output()
	if err != nil {
		return fmt.Errorf("quorate %s: %w: %s", args[0], err, bytes.TrimSpace(stderr.Bytes()))
	}
	return json.Unmarshal(stdout, out)
}

func (p *processes) adminCommand(ctx context.Context, out any, args ...string) error {
	return p.command(ctx, out, append(append(args, "--patience", recoveryWait.String()), p.apiFlags(p.token)...)...)
}

func (p *processes) RotateKey(ctx context.Context) error {
	var out struct {
		Authority string `json:"authority"`
		KeyFile   string `json:"key_file"`
	}
	if err := p.adminCommand(ctx, &out, "cluster", "rotate-key", "--wait", recoveryWait.String()); err != nil {
		return err
	}
	p.fingerprint = out.Authority
	p.log.Checked(oracle.RuleRestoreKey)
	if out.KeyFile == "" {
		p.log.Report(oracle.RuleRestoreKey, "rotate-key did not give the operator the new key, which a restore needs")
		nodes := p.cluster.Nodes() // fall back to the newest member's copy of the key
		out.KeyFile = filepath.Join(nodes[len(nodes)-1].Data, "cluster.key")
	}
	keys, err := os.ReadFile(out.KeyFile)
	if err != nil {
		return err
	}
	key, _, _ := bytes.Cut(keys, []byte("\n"))
	return p.cluster.SetKey(key)
}

func (p *processes) Backup(ctx context.Context) (string, error) {
	path := filepath.Join(p.cluster.Dir(), "backup.qbk")
	return path, p.adminCommand(ctx, new(any), "backup", path)
}

func (p *processes) Restore(ctx context.Context, backup string, nodes []string) error {
	dir := filepath.Join(p.cluster.Dir(), "restored")
	args := []string{"restore", backup, "--data-dir", dir}
	for _, id := range nodes {
		args = append(args, "--member", id+"="+p.advertised[id].peer)
	}
	if err := p.command(ctx, new(any), args...); err != nil {
		return err
	}
	for _, id := range nodes {
		if err := p.replaceData(p.cluster.Node(id), filepath.Join(dir, id)); err != nil {
			return err
		}
		if err := p.Start(id); err != nil {
			return err
		}
	}
	return nil
}
