package chaos

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/quorate/quorate/chaos/internal/oracle"
)

// command runs an operator command with the binary under test and decodes its output. The command gets a
// temporary home directory, so it cannot touch the user's logins and keys.
func (p *processes) command(ctx context.Context, out any, args ...string) error {
	var stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, p.cluster.Binary(), append(args, "--json")...)
	cmd.Env, cmd.Stderr = []string{"HOME=" + p.cluster.Dir()}, &stderr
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
		p.cluster.Node(id).Data = filepath.Join(dir, id)
		if err := p.Start(id); err != nil {
			return err
		}
	}
	return nil
}
