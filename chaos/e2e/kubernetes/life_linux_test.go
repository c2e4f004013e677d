//go:build e2e

package kubernetes

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

// cluster is a running StatefulSet and the tasks that it has acknowledged.
type cluster struct {
	*kubelet
	token string
	tasks []string
}

// deploy starts the manifest's pods. Their names resolve only after all of them are running.
func deploy(t *testing.T) *cluster {
	c := &cluster{kubelet: newKubelet(t)}
	c.token = c.secret["first-token"]
	c.pod(c.set.Spec.Replicas - 1)
	c.create(c.pods...)
	if c.probe(c.pods[0], c.Readiness) == nil {
		t.Error("a pod is ready before it has found the others")
	}
	c.settle()
	return c
}

func (c *cluster) call(p *pod, method, path, token, body string) (string, error) {
	to := c.Readiness
	to.HTTPGet.Path = path
	_, text, err := c.request(p, to, method, token, body)
	return text, err
}

// submit submits a task through a pod. It retries, as clients do during an election.
func (c *cluster) submit(p *pod) {
	c.t.Helper()
	var task struct {
		ID string `json:"task_id"`
	}
	eventually(c.t, "a submission to "+p.name, func() error {
		text, err := c.call(p, "POST", "/v1/tasks", c.token, fmt.Sprintf(`{"action":"a","target":"b","idempotency_key":"k%d"}`, len(c.tasks)))
		return errors.Join(err, json.Unmarshal([]byte(text), &task))
	})
	c.tasks = append(c.tasks, task.ID)
}

// settle updates DNS and waits until every pod is ready, accepts a task and returns all earlier ones.
func (c *cluster) settle() {
	c.t.Helper()
	c.publish()
	for _, p := range c.pods {
		if p.cmd == nil {
			continue
		}
		c.await(p, c.Readiness)
		check(c.t, c.probe(p, c.Liveness))
		c.submit(p)
		for _, id := range c.tasks {
			eventually(c.t, "task "+id, func() error {
				_, err := c.call(p, "GET", "/v1/tasks/"+id, c.token, "")
				return err
			})
		}
	}
}

func (c *cluster) expect(got string, want ...string) {
	c.t.Helper()
	for _, text := range want {
		if !strings.Contains(got, text) {
			c.t.Fatalf("want %q in\n%s", text, got)
		}
	}
}

func (c *cluster) loseVolumes(pods ...*pod) {
	for _, p := range pods {
		c.delete(p, syscall.SIGKILL)
		c.newVolume(p)
	}
	c.create(pods...)
	c.publish()
}

func TestRestarts(t *testing.T) {
	c := deploy(t)
	p := c.pods[0]
	resp, _, err := c.request(p, c.Liveness, "GET", "", "")
	check(t, err)
	for _, name := range []string{"quorate", "quorate.agents", "quorate.agents.svc", "quorate.agents.svc.cluster.local", "quorate-0.quorate-peers.agents.svc", "localhost"} {
		check(t, resp.TLS.PeerCertificates[0].VerifyHostname(name))
	}
	if log := c.log(p); strings.Contains(log, "readable by other users") {
		t.Errorf("the Secret's permissions cause a warning:\n%s", log)
	}
	c.expect(c.exec(p, "doctor"), "survives 1 node failure")

	var first struct{ Tokens []struct{ ID string } }
	check(t, json.Unmarshal([]byte(c.exec(p, "token", "list", "--json")), &first))
	c.token = c.exec(p, "token", "create", "--name=ann", "--role=admin")
	c.exec(p, "token", "revoke", first.Tokens[0].ID)

	for i := len(c.pods) - 1; i >= 0; i-- { // a rolling update
		c.delete(c.pods[i], syscall.SIGTERM)
		c.submit(c.pods[(i+1)%len(c.pods)])
		c.create(c.pods[i])
		c.settle()
	}
	for _, p := range c.pods { // all addresses change at once
		c.delete(p, syscall.SIGKILL)
	}
	c.create(c.pods...)
	c.settle()
	if _, err := c.call(p, "GET", "/v1/tokens", c.secret["first-token"], ""); err == nil || !strings.Contains(err.Error(), "401") {
		t.Errorf("the revoked first token: %v", err)
	}
}

func TestLostVolumeAndKeyRotation(t *testing.T) {
	c := deploy(t)
	c.loseVolumes(c.pods[0])
	c.submit(c.pods[1])
	c.settle()
	c.expect(c.exec(c.pods[0], "status"), "survives 1 node failure")
	c.expect(c.exec(c.pods[0], "ledger", "log", "--verb=node_replace"), "quorate-0")

	// The new key goes into the Secret under a second name, from where a pod reads it.
	c.secret["next.key"] = c.run(*quorateFlag, "keygen")
	c.mountSecret(c.pods[0])
	var rotation struct{ Authority string }
	check(t, json.Unmarshal([]byte(c.exec(c.pods[0], "cluster", "rotate-key", "--key=/etc/quorate/next.key", "--json")), &rotation))
	p := c.pods[1]
	c.loseVolumes(p)
	eventually(t, "the pod with the old key to stop", func() error {
		if log := c.log(p); !strings.Contains(log, "is outdated") || !strings.Contains(log, "uses "+rotation.Authority) {
			return errors.New(log)
		}
		return nil
	})
	c.secret["cluster.key"] = c.secret["next.key"]
	c.delete(p, syscall.SIGKILL)
	c.create(p)
	c.settle()
	c.expect(c.exec(p, "status"), "survives 1 node failure")
}

func TestTwoLostVolumes(t *testing.T) {
	c := deploy(t)
	c.loseVolumes(c.pods[:2]...)
	for _, p := range c.pods[:2] {
		eventually(t, p.name+" to report the lost quorum", func() error {
			err := c.probe(p, c.Readiness)
			if err == nil {
				t.Fatalf("%s is ready", p.name)
			}
			if !strings.Contains(err.Error(), "quorate restore") {
				return err
			}
			return c.probe(p, c.Liveness)
		})
	}

	// A pod with the survivor's volume and a new one restores a single member, which the others then join.
	for _, p := range c.pods {
		c.delete(p, syscall.SIGTERM)
	}
	p := c.pods[0]
	check(t, os.Rename(c.mount(c.pods[2], "data"), filepath.Join(p.root, "survivor")))
	for _, p := range c.pods {
		c.newVolume(p)
	}
	c.exec(&pod{name: "restore", root: p.root, netns: c.netns}, "restore", "--from-survivor=/survivor", "--data-dir=/data", "--member=quorate-0=quorate-0.quorate-peers")
	c.create(c.pods...)
	c.await(p, c.Readiness)
	c.exec(p, "node", "add", "quorate-1")
	c.exec(p, "node", "add", "quorate-2")
	c.settle()
	c.expect(c.exec(p, "cluster", "replication", "--wait=2m"), "survives 1 node failure")
}

func TestScaleToFiveAndBack(t *testing.T) {
	c := deploy(t)
	p, extra := c.pods[0], []*pod{c.pod(3), c.pod(4)}
	for _, x := range extra {
		c.expect(c.exec(p, "node", "add", x.name), x.name+" will hold ")
	}
	c.create(extra...)
	c.settle()
	c.expect(c.exec(p, "cluster", "replication", "5", "--wait=2m"), "survives 2 simultaneous")

	for _, x := range c.pods[:2] {
		c.delete(x, syscall.SIGKILL)
	}
	c.settle()
	c.create(c.pods[:2]...)
	c.settle()

	eventually(t, "the return to three replicas", func() error {
		_, err := c.call(p, "PUT", "/v1/cluster/replication", c.token, `{"factor":3}`) // refused until all pods are connected
		return err
	})
	for _, x := range extra {
		c.exec(p, "node", "remove", x.name, "--wait=2m")
		c.delete(x, syscall.SIGTERM)
		c.newVolume(x)
	}
	c.settle()
	c.expect(c.exec(p, "doctor"), "replication factor 3; the cluster survives 1 node failure")

	c.exec(p, "node", "add", extra[0].name, "--reuse-id")
	c.create(extra[0])
	c.settle()
}
