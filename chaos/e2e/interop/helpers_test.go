//go:build e2e

package interop

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/quorate/quorate/chaos/internal/driver"
	"github.com/quorate/quorate/chaos/proc"
)

var binary = flag.String("quorate", "", "path of the quorate binary to test")

// cluster is a cluster of real processes.
type cluster struct {
	*proc.Cluster
	t *testing.T
}

func start(t *testing.T, cfg proc.Config) cluster {
	t.Helper()
	if *binary == "" {
		t.Skip("needs -quorate PATH") // the interop stage of CI passes it
	}
	t.Parallel()
	cfg.Binary, cfg.Shards = *binary, 2
	c, err := proc.Start(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return cluster{c, t}
}

// try runs the CLI with its own configuration directory, and returns its two outputs.
func (c cluster) try(stdin string, args ...string) (stdout, stderr string, err error) {
	ctx, cancel := context.WithTimeout(c.t.Context(), driver.Timeout)
	defer cancel()
	var out, errs bytes.Buffer
	cmd := exec.CommandContext(ctx, *binary, args...)
	cmd.Env = []string{"HOME=" + c.Dir(), "PATH=" + os.Getenv("PATH")}
	cmd.Stdin, cmd.Stdout, cmd.Stderr = strings.NewReader(stdin), &out, &errs
	err = cmd.Run()
	return out.String(), errs.String(), err
}

// cli runs a command that must succeed, and returns its output.
func (c cluster) cli(args ...string) string {
	c.t.Helper()
	out, errs, err := c.try("", args...)
	if err != nil {
		c.t.Fatalf("quorate %s: %v\n%s%s", strings.Join(args, " "), err, out, errs)
	}
	return out
}

func socket(n *proc.Node) string { return "--api=unix:" + filepath.Join(n.Data, "admin.sock") }

// admin is like cli, over the first node's admin socket.
func (c cluster) admin(args ...string) string {
	c.t.Helper()
	return c.cli(append(args, socket(c.Nodes()[0]))...)
}

// file writes a file in the cluster's directory and returns its path.
func (c cluster) file(name, text string) string {
	c.t.Helper()
	path := filepath.Join(c.Dir(), name)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		c.t.Fatal(err)
	}
	return path
}

// await polls f until it succeeds, because the awaited event happens in other processes.
func await(t *testing.T, what string, f func() error) {
	t.Helper()
	var last error
	if err := driver.Until(t.Context(), what, func(context.Context) (bool, error) { last = f(); return last == nil, nil }); err != nil {
		t.Fatalf("%v: %v", err, last)
	}
}

// need skips the test unless the programs are installed.
func need(t *testing.T, programs ...string) {
	t.Helper()
	for _, p := range programs {
		if _, err := exec.LookPath(p); err != nil {
			t.Skipf("%s is not installed", p) // optional tool
		}
	}
}

func freeAddr(t *testing.T) string {
	t.Helper()
	list, err := proc.Addrs(1)
	if err != nil {
		t.Fatal(err)
	}
	return list[0]
}

// daemon runs a server until the test ends, and waits until it listens on addr.
func daemon(t *testing.T, addr, program string, args ...string) {
	t.Helper()
	var log bytes.Buffer
	cmd := exec.Command(program, args...)
	cmd.Stdout, cmd.Stderr = &log, &log
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Process.Signal(syscall.SIGTERM)
		if _ = cmd.Wait(); t.Failed() {
			t.Logf("%s:\n%.4000s", program, log.String())
		}
	})
	await(t, program, func() error {
		c, err := net.Dial("tcp", addr)
		if err == nil {
			c.Close()
		}
		return err
	})
}

// nginx runs nginx with the given directives in its http block, and waits until it listens on addr.
func nginx(t *testing.T, addr, directives string) {
	t.Helper()
	dir := t.TempDir()
	conf := "daemon off; master_process off; pid nginx.pid; error_log stderr; events {}\nhttp {\naccess_log off;\n"
	for _, kind := range []string{"client_body", "proxy", "fastcgi", "uwsgi", "scgi"} {
		conf += fmt.Sprintf("%s_temp_path %s;\n", kind, kind)
	}
	if err := os.WriteFile(filepath.Join(dir, "nginx.conf"), []byte(conf+directives+"\n}\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	daemon(t, addr, "nginx", "-e", "stderr", "-p", dir, "-c", "nginx.conf")
}

// run runs a program, and returns its output in the error if it fails.
func run(t *testing.T, env []string, program string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(t.Context(), driver.Timeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Env = append(append(os.Environ(), "no_proxy=*"), env...)
	out, err := cmd.CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%s: %w: %s", program, err, out)
	}
	return string(out), err
}

// selfSigned creates a certificate for 127.0.0.1 that is valid for one day.
func selfSigned(t *testing.T) (cert, key string) {
	dir := t.TempDir()
	cert, key = filepath.Join(dir, "cert.pem"), filepath.Join(dir, "key.pem")
	if _, err := run(t, nil, "openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "1",
		"-subj", "/CN=own", "-addext", "subjectAltName=IP:127.0.0.1", "-out", cert, "-keyout", key); err != nil {
		t.Fatal(err)
	}
	return cert, key
}
