//go:build e2e

package kubernetes

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"flag"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

var kubernetesFlag = flag.String("kubernetes", "", "directory with kube-apiserver, kubectl and etcd")

const (
	waitTimeout  = 3 * time.Minute
	pollInterval = 200 * time.Millisecond
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func eventually(t *testing.T, what string, condition func() error) {
	t.Helper()
	for deadline := time.Now().Add(waitTimeout); ; {
		err := condition()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("timed out waiting for %s: %v", what, err)
		}
		time.Sleep(pollInterval) // other processes offer no event to wait for
	}
}

func readManifest(t *testing.T) string {
	b, err := os.ReadFile("../../../package/kubernetes/quorate.yaml")
	check(t, err)
	return string(b)
}

func freePort(t *testing.T) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	defer l.Close()
	return fmt.Sprint(l.Addr().(*net.TCPAddr).Port)
}

// startAPIServer runs etcd and kube-apiserver on loopback, and returns a function that runs kubectl.
func startAPIServer(t *testing.T) func(stdin string, args ...string) error {
	dir := t.TempDir()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	check(t, err)
	der, err := x509.MarshalECPrivateKey(key)
	check(t, err)
	token := rand.Text()
	check(t, os.WriteFile(filepath.Join(dir, "key"), pem.EncodeToMemory(&pem.Block{Type: "EC PRIVATE KEY", Bytes: der}), 0o600))
	check(t, os.WriteFile(filepath.Join(dir, "tokens"), []byte(token+",test,1,system:masters\n"), 0o600))
	command := func(name string, args ...string) *exec.Cmd {
		cmd := exec.CommandContext(t.Context(), filepath.Join(*kubernetesFlag, name), args...)
		cmd.Dir, cmd.Env = dir, []string{"HOME=" + dir}
		return cmd
	}
	etcd, port := "http://127.0.0.1:"+freePort(t), freePort(t)
	for _, cmd := range []*exec.Cmd{
		command("etcd", "--listen-client-urls="+etcd, "--advertise-client-urls="+etcd, "--listen-peer-urls=http://127.0.0.1:"+freePort(t)),
		command("kube-apiserver", "--etcd-servers="+etcd, "--bind-address=127.0.0.1", "--advertise-address=127.0.0.1", "--endpoint-reconciler-type=none", "--secure-port="+port,
			"--cert-dir=.", "--token-auth-file=tokens", "--service-cluster-ip-range=10.96.0.0/24",
			"--service-account-issuer=test", "--service-account-key-file=key", "--service-account-signing-key-file=key"),
	} {
		check(t, cmd.Start())
		t.Cleanup(func() { _ = cmd.Wait() }) // it is killed when the test ends
	}
	kubectl := func(stdin string, args ...string) error {
		cmd := command("kubectl", append([]string{"--server=https://127.0.0.1:" + port, "--certificate-authority=apiserver.crt", "--token=" + token, "--warnings-as-errors"}, args...)...)
		cmd.Stdin = strings.NewReader(stdin)
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	}
	eventually(t, "the API server", func() error { return kubectl("", "get", "--raw=/readyz") })
	return kubectl
}

// A real API server accepts the manifest, with strict field validation and the restricted Pod Security Standard.
func TestAPIServerAcceptsManifest(t *testing.T) {
	if *kubernetesFlag == "" {
		t.Skip("needs -kubernetes DIR") // kube-apiserver is not installed
	}
	kubectl, manifest := startAPIServer(t), readManifest(t)
	check(t, kubectl("", "create", "namespace", "agents"))
	check(t, kubectl("", "label", "namespace", "agents", "pod-security.kubernetes.io/warn=restricted"))
	apply := []string{"apply", "--namespace=agents", "--validate=strict", "--filename=-"}
	for _, c := range []struct{ old, broken, want string }{ // proves that each kind of check runs
		{"minReadySeconds", "minReadySecs", "unknown field"},
		{"scheme: HTTPS", "scheme: TLS", "Unsupported value"},
		{"runAsNonRoot: true", "runAsNonRoot: false", "PodSecurity"},
	} {
		if err := kubectl(strings.Replace(manifest, c.old, c.broken, 1), append(apply, "--dry-run=server")...); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("with %s: got %v, want %s", c.broken, err, c.want)
		}
	}
	check(t, kubectl(manifest, apply...))
}
