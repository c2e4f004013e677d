//go:build e2e

package workertest_test

import (
	"bufio"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"strings"
	"testing"
)

// Without options, a worker sends QUORATE_TOKEN and says on standard error why it has no connection.
func TestTokenVariableAndConnectionWarning(t *testing.T) {
	for name, command := range map[string]func(*testing.T) []string{"python": pythonCommand, "typescript": typescriptCommand} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			proxy := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if got := r.Header.Get("Authorization"); got != "Bearer secret" {
					t.Errorf("Authorization is %q", got)
				}
				w.WriteHeader(http.StatusBadGateway)
			}))
			proxy.Config.Protocols = new(http.Protocols)
			proxy.Config.Protocols.SetHTTP1(true)
			proxy.Config.Protocols.SetUnencryptedHTTP2(true)
			proxy.Start()
			t.Cleanup(proxy.Close)
			argv := append(command(t), proxy.URL, "agent", "target")
			argv[3] = strings.Replace(argv[3], ", log: console.log", "", 1)
			cmd := exec.CommandContext(t.Context(), argv[0], argv[1:]...)
			cmd.Env = append(cmd.Environ(), "QUORATE_TOKEN=secret")
			stderr, err := cmd.StderrPipe()
			must(t, err)
			must(t, cmd.Start())
			t.Cleanup(func() { _ = cmd.Wait() }) // killed with the context
			if line, err := bufio.NewReader(stderr).ReadString('\n'); !strings.Contains(line, proxy.URL+" failed") {
				t.Fatalf("first line %q, error %v", line, err)
			}
		})
	}
}
