//go:build e2e

package interop

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"math"
	"net"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/quorate/quorate/chaos/internal/driver"
	"github.com/quorate/quorate/chaos/proc"
	"github.com/quorate/quorate/node/api"
)

// bill is what a mock provider has charged to one API key.
type bill struct{ Calls, Nano uint64 }

// The official SDKs call mock providers that keep their own bills. Quorate's costs equal a bill if the usage was
// reported. Every other call has an estimate that is marked and not zero.
func TestModelSDKsMatchTheBill(t *testing.T) {
	need(t, "node")
	if _, err := os.Stat("testdata/models/node_modules"); err != nil {
		t.Skip("needs npm ci in testdata/models") // the interop stage of CI runs it
	}
	c, mock := start(t, proc.Config{Nodes: 3, Secure: true}), freeAddr(t)
	prices := c.file("prices.json", `{"house-model": {"input_cost_per_token": 7e-7, "output_cost_per_token": 1.9e-6, "cache_read_input_token_cost": 7e-8},
		"us.anthropic.claude-sonnet-4-5-20250929-v1:0": {"input_cost_per_token": 3.3e-6, "output_cost_per_token": 1.65e-5, "cache_read_input_token_cost": 3.3e-7}}`)
	for _, preset := range []string{"openai", "anthropic", "google", "bedrock", "ollama"} {
		models := "--model=gpt-5*,house-model,gateway-model,text-embedding-*,*claude-sonnet-4-5*,gemini-2.5-pro"
		for suffix, restriction := range map[string]string{"": models, "-unreported": models, "-model": "--model=other", "-class": "--data-class=public"} {
			name := preset + suffix
			if _, errs, err := c.try("secret-of-"+name, "credential", "put", name, "--preset", preset, "--origin", "http://"+mock, "--prices", prices, restriction, socket(c.Nodes()[0])); err != nil {
				t.Fatal(err, errs)
			}
		}
	}
	c.admin("budget", "set", "all", "--money", "1000")
	bills := c.callModels(mock)
	if len(bills) != 10 {
		t.Fatalf("bills: %+v", bills)
	}
	for key, want := range bills {
		name := strings.TrimPrefix(key, "secret-of-")
		await(t, "the costs of "+name, func() error {
			var costs api.CostList
			if err := json.Unmarshal([]byte(c.admin("budget", "costs", "--credential", name, "--json")), &costs); err != nil {
				return err
			}
			got := costs.Total
			ok := got.Estimated.Calls == 0 && uint64(math.Round(got.Money*1e9)) == want.Nano
			if strings.HasSuffix(name, "-unreported") {
				ok = got.Estimated.Calls == want.Calls && got.Money > 0 && got.Estimated.Money == got.Money
			}
			if !ok || got.Calls != want.Calls || got.Unpriced.Calls > 0 {
				return fmt.Errorf("the cluster has %+v, the provider %+v", got, want)
			}
			return nil
		})
	}
}

// callModels runs the SDKs and the mock providers, and returns the bills by API key. The providers run until the test ends.
func (c cluster) callModels(mock string) (bills map[string]bill) {
	t := c.t
	token := strings.TrimSpace(c.admin("token", "create", "--name", "coder", "--role", "agent", "--agent", "coder"))
	for _, n := range c.Nodes() { // this command waits until the node has the token
		await(t, "the token", func() error { _, _, err := c.try("", "credential", "price", "openai", "gpt-5", socket(n)); return err })
	}
	ctx, cancel := context.WithTimeout(context.Background(), 3*driver.Timeout)
	t.Cleanup(cancel)
	_, port, _ := net.SplitHostPort(mock)
	var log bytes.Buffer
	cmd := exec.CommandContext(ctx, "node", "testdata/models/calls.mjs")
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "MOCK_PORT=" + port, "NODE_URLS=" + strings.Join(c.URLs(), ","), "TOKEN=" + token,
		"HOME=" + c.Dir(), "AWS_BEARER_TOKEN_BEDROCK=" + token, "AWS_EC2_METADATA_DISABLED=true",
		"NODE_EXTRA_CA_CERTS=" + c.file("ca.pem", c.admin("cluster", "ca"))}
	cmd.Stderr = &log
	stdin, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	stdout, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		stdin.Close()
		if err := cmd.Wait(); err != nil {
			t.Errorf("calls.mjs: %v\n%s", err, log.String())
		}
	})
	if err := json.NewDecoder(stdout).Decode(&bills); err != nil {
		t.Fatal("no bills:", err)
	}
	return bills
}
