//go:build e2e

package kubernetes

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/goccy/go-yaml"
	"golang.org/x/sys/unix"
)

var quorateFlag = flag.String("quorate", "", "static quorate binary to run in the pods")

// namespace is the Kubernetes namespace of the pods.
const namespace = "agents"

type probe struct {
	HTTPGet struct{ Path, Port, Scheme string } `json:"httpGet"`
}

type container struct {
	Args []string
	Env  []struct {
		Name, Value string
		ValueFrom   struct {
			FieldRef struct {
				FieldPath string `json:"fieldPath"`
			} `json:"fieldRef"`
		} `json:"valueFrom"`
	}
	Ports []struct {
		Name string
		Port int `json:"containerPort"`
	}
	Mounts []struct {
		Name string
		Path string `json:"mountPath"`
	} `json:"volumeMounts"`
	Startup   probe `json:"startupProbe"`
	Liveness  probe `json:"livenessProbe"`
	Readiness probe `json:"readinessProbe"`
}

type podSpec struct {
	Containers []container
	Security   struct {
		User    int `json:"runAsUser"`
		Group   int `json:"runAsGroup"`
		FSGroup int `json:"fsGroup"`
	} `json:"securityContext"`
	Volumes []struct {
		Secret struct {
			Mode uint32 `json:"defaultMode"`
		}
	}
}

// object has the fields of a StatefulSet and a Service that the tests act on.
type object struct {
	Kind     string
	Metadata struct{ Name string }
	Spec     struct {
		PublishNotReady bool   `json:"publishNotReadyAddresses"`
		ServiceName     string `json:"serviceName"`
		Policy          string `json:"podManagementPolicy"`
		Replicas        int
		Template        struct{ Spec podSpec }
	}
}

// kubelet runs the manifest's pods. Each has a network namespace, a new IP address at every start and
// a root directory that it cannot write to. Its /etc/hosts stands in for DNS.
type kubelet struct {
	t *testing.T
	podSpec
	container
	set    object
	dir    string
	netns  string // holds the bridge, and is the prefix of the pods' namespaces
	starts int
	pods   []*pod // by ordinal
	secret map[string]string
	http   *http.Client
}

type pod struct {
	name, root, ip, netns string
	cmd                   *exec.Cmd     // nil while the pod does not exist
	exited                chan struct{} // closed when cmd has exited
}

func newKubelet(t *testing.T) *kubelet {
	if *quorateFlag == "" || os.Geteuid() != 0 {
		t.Skip("needs -quorate BINARY and root") // ip netns and chroot need root
	}
	t.Parallel()
	k := &kubelet{t: t, dir: t.TempDir(), netns: "kube-" + rand.Text()[:8]}
	published := map[string]bool{}
	for text := range strings.SplitSeq(readManifest(t), "\n---\n") {
		var o object
		check(t, yaml.Unmarshal([]byte(text), &o))
		if o.Kind == "StatefulSet" {
			k.set, k.podSpec, k.container = o, o.Spec.Template.Spec, o.Spec.Template.Spec.Containers[0]
		}
		published[o.Metadata.Name] = o.Spec.PublishNotReady
	}
	if k.set.Spec.Policy != "Parallel" || !published[k.set.Spec.ServiceName] {
		t.Fatal("pods must start and resolve before any is ready")
	}
	k.run("cp", *quorateFlag, filepath.Join(k.dir, "quorate"))
	k.run("chmod", "755", filepath.Join(k.dir, "quorate"))
	k.secret = map[string]string{"cluster.key": k.run(*quorateFlag, "keygen"), "first-token": k.run(*quorateFlag, "keygen", "--first-token")}
	k.run("ip", "netns", "add", k.netns)
	t.Cleanup(k.close)
	k.run("ip", "-n", k.netns, "link", "add", "bridge0", "address", "02:00:00:00:00:01", "up", "type", "bridge")
	k.run("ip", "-n", k.netns, "address", "add", "10.244.0.1/24", "dev", "bridge0")
	k.http = &http.Client{Timeout: 15 * time.Second, // like the kubelet, it does not verify certificates
		Transport: &http.Transport{DialContext: k.dial, DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}
	return k
}

func (k *kubelet) close() {
	for _, p := range k.pods {
		if k.t.Failed() {
			log := k.log(p)
			k.t.Logf("end of the log of %s:\n%s", p.name, log[max(0, len(log)-6000):])
		}
		k.delete(p, syscall.SIGKILL)
	}
	k.run("ip", "netns", "delete", k.netns)
}

func (k *kubelet) run(name string, args ...string) string {
	k.t.Helper()
	out, err := exec.Command(name, args...).CombinedOutput()
	if err != nil {
		k.t.Fatalf("%s %q: %v: %s", name, args, err, out)
	}
	return string(out)
}

// dial connects from the bridge's namespace.
func (k *kubelet) dial(ctx context.Context, network, addr string) (c net.Conn, err error) {
	f, err := os.Open("/var/run/netns/" + k.netns)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	done := make(chan struct{})
	go func() {
		defer close(done)
		runtime.LockOSThread() // never unlocked, so the thread ends with the goroutine
		if err = unix.Setns(int(f.Fd()), unix.CLONE_NEWNET); err == nil {
			c, err = new(net.Dialer).DialContext(ctx, network, addr)
		}
	}()
	<-done
	return c, err
}

// mount returns the host's path of a pod's volume.
func (k *kubelet) mount(p *pod, name string) string {
	for _, m := range k.Mounts {
		if m.Name == name {
			return filepath.Join(p.root, m.Path)
		}
	}
	k.t.Fatalf("the manifest mounts no volume %s", name)
	return ""
}

// pod returns the pod with an ordinal. A new one gets an empty volume.
func (k *kubelet) pod(ordinal int) *pod {
	for len(k.pods) <= ordinal {
		p := &pod{name: fmt.Sprintf("%s-%d", k.set.Metadata.Name, len(k.pods))}
		p.root = filepath.Join(k.dir, p.name)
		check(k.t, os.MkdirAll(filepath.Join(p.root, "etc"), 0o755))
		check(k.t, os.Link(filepath.Join(k.dir, "quorate"), filepath.Join(p.root, "quorate")))
		k.newVolume(p)
		k.pods = append(k.pods, p)
	}
	return k.pods[ordinal]
}

// newVolume gives a pod a new file system, which it can write to only through fsGroup.
func (k *kubelet) newVolume(p *pod) {
	dir := k.mount(p, "data")
	check(k.t, errors.Join(os.RemoveAll(dir), os.MkdirAll(filepath.Join(dir, "lost+found"), 0o700),
		os.Chown(dir, 0, k.Security.FSGroup), os.Chmod(dir, 0o775|os.ModeSetgid)))
}

// mountSecret writes the Secret as the kubelet does: root owns the files, and they are behind two symbolic links.
func (k *kubelet) mountSecret(p *pod) {
	dir := k.mount(p, "secret")
	check(k.t, errors.Join(os.RemoveAll(dir), os.MkdirAll(filepath.Join(dir, "..version"), 0o755), os.Symlink("..version", filepath.Join(dir, "..data"))))
	for name, text := range k.secret {
		file := filepath.Join(dir, "..version", name)
		check(k.t, errors.Join(os.WriteFile(file, []byte(text), os.FileMode(k.Volumes[0].Secret.Mode)), os.Chown(file, 0, k.Security.FSGroup),
			os.Symlink("..data/"+name, filepath.Join(dir, name))))
	}
}

// command returns a command in the pod's container. It expands $(NAME) in the arguments.
func (k *kubelet) command(p *pod, args ...string) *exec.Cmd {
	fields := map[string]string{"metadata.name": p.name, "metadata.namespace": namespace, "status.podIP": p.ip}
	// The manifest turns service links off, but other pods in the namespace run the CLI with them.
	env := []string{"PATH=" + os.Getenv("PATH"), "HOME=/", "QUORATE_PORT=tcp://10.96.0.9:7700", "QUORATE_SERVICE_HOST=10.96.0.9", "QUORATE_SERVICE_PORT=7700"}
	var references []string
	for _, e := range k.Env {
		value := cmp.Or(e.Value, fields[e.ValueFrom.FieldRef.FieldPath])
		env, references = append(env, e.Name+"="+value), append(references, "$("+e.Name+")", value)
	}
	cmd := exec.Command("ip", "netns", "exec", p.netns, "chroot", fmt.Sprintf("--userspec=%d:%d", k.Security.User, k.Security.Group),
		fmt.Sprint("--groups=", k.Security.FSGroup), p.root, "/quorate")
	for _, arg := range args {
		cmd.Args = append(cmd.Args, strings.NewReplacer(references...).Replace(arg))
	}
	cmd.Env = env
	return cmd
}

// create starts pods with new IP addresses. DNS stays out of date until publish.
func (k *kubelet) create(pods ...*pod) {
	for _, p := range pods {
		k.starts++
		link := fmt.Sprint("pod", k.starts)
		p.ip, p.netns = fmt.Sprint("10.244.0.", 1+k.starts), k.netns+"-"+link
		k.run("ip", "netns", "add", p.netns)
		k.run("ip", "-n", k.netns, "link", "add", link, "up", "master", "bridge0", "type", "veth", "peer", "name", "eth0", "netns", p.netns)
		k.run("ip", "-n", p.netns, "address", "add", p.ip+"/24", "dev", "eth0")
		k.run("ip", "-n", p.netns, "link", "set", "eth0", "up")
		k.run("ip", "-n", p.netns, "link", "set", "lo", "up")
		k.mountSecret(p)
		log, err := os.Create(p.root + ".log")
		check(k.t, err)
		cmd, exited := k.command(p, k.Args...), make(chan struct{})
		cmd.Stdout, cmd.Stderr = log, log
		check(k.t, errors.Join(cmd.Start(), log.Close()))
		p.cmd, p.exited = cmd, exited
		go func() {
			_ = cmd.Wait() // tests check the log instead
			close(exited)
		}()
	}
	for _, p := range pods {
		k.await(p, k.Startup)
	}
}

// delete signals a pod's process and then removes its network.
func (k *kubelet) delete(p *pod, signal syscall.Signal) {
	if p.cmd != nil {
		_ = p.cmd.Process.Signal(signal) // it may have exited
		<-p.exited
		p.cmd = nil
		k.run("ip", "netns", "delete", p.netns)
	}
}

// publish updates the headless Service's DNS records in every pod.
func (k *kubelet) publish() {
	hosts := ""
	for _, p := range k.pods {
		if p.cmd != nil {
			hosts += fmt.Sprintf("%s %s.%[3]s.%[4]s.svc %[3]s.%[4]s.svc\n", p.ip, p.name, k.set.Spec.ServiceName, namespace)
		}
	}
	for _, p := range k.pods {
		check(k.t, os.WriteFile(filepath.Join(p.root, "etc", "hosts"), []byte(hosts), 0o644))
	}
}

func (k *kubelet) log(p *pod) string {
	b, _ := os.ReadFile(p.root + ".log") // missing if the pod never started
	return string(b)
}

// request calls a pod's port, with a token if it is not empty.
func (k *kubelet) request(p *pod, to probe, method, token, body string) (*http.Response, string, error) {
	port := 0
	for _, x := range k.Ports {
		if x.Name == to.HTTPGet.Port {
			port = x.Port
		}
	}
	req, err := http.NewRequest(method, fmt.Sprintf("%s://%s:%d%s", strings.ToLower(to.HTTPGet.Scheme), p.ip, port, to.HTTPGet.Path), strings.NewReader(body))
	check(k.t, err)
	if token != "" {
		req.Header.Set("Authorization", "Bearer "+strings.TrimSpace(token))
		req.Header.Set("Content-Type", "application/json")
	}
	resp, err := k.http.Do(req)
	if err != nil {
		return nil, "", err
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	if resp.StatusCode >= http.StatusBadRequest {
		err = fmt.Errorf("%s: %s", resp.Status, b)
	}
	return resp, string(b), err
}

func (k *kubelet) probe(p *pod, with probe) error {
	_, _, err := k.request(p, with, "GET", "", "")
	return err
}

// await waits until a probe succeeds or the container exits.
func (k *kubelet) await(p *pod, with probe) {
	k.t.Helper()
	eventually(k.t, p.name+with.HTTPGet.Path, func() error {
		select {
		case <-p.exited:
			if with == k.Readiness {
				k.t.Fatalf("%s has exited", p.name)
			}
			return nil
		default:
			return k.probe(p, with)
		}
	})
}

// exec is kubectl exec.
func (k *kubelet) exec(p *pod, args ...string) string {
	k.t.Helper()
	var stderr strings.Builder
	cmd := k.command(p, args...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		k.t.Fatalf("quorate %q in %s: %v: %s%s", args, p.name, err, out, &stderr)
	}
	return string(out)
}
