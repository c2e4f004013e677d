//go:build unix

package execagent

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

func randomToken(random *rand.Rand) string {
	token := []byte("qrt_")
	for range 58 {
		token = append(token, "abcdefghijklmnopqrstuvwxyz234567"[random.IntN(32)])
	}
	return string(token)
}

// reveals reports whether text has eight consecutive characters of a token's secret part.
func reveals(text, token string) bool {
	for i := len("qrt_"); i+8 <= len(token); i++ {
		if strings.Contains(text, token[i:i+8]) {
			return true
		}
	}
	return false
}

func maskInPieces(random *rand.Rand, key, text string) string {
	var out strings.Builder
	w := &maskingWriter{secrets: newSecrets(nil, []string{"QUORATE_TASK_KEY=" + key}), next: &out}
	for limit := 1 + random.IntN(100); text != ""; {
		n := min(1+random.IntN(limit), len(text))
		w.Write([]byte(text[:n]))
		text = text[n:]
	}
	w.finish()
	return out.String()
}

func TestMaskingDoesNotDependOnSplits(t *testing.T) {
	for seed := range uint64(500) {
		random := rand.New(rand.NewPCG(seed, 0))
		token := randomToken(random)
		key := token + "~task~7"
		pieces := []string{key, key + key, "https://x:" + key + "@host/", strings.NewReplacer("_", "%5F", "~", "%7E").Replace(key),
			url.QueryEscape("https://x:" + key), "\n\\" + key, "é\"", token[:4+random.IntN(50)] + " ", randomToken(random)}
		var text string
		for range 8 {
			text += pieces[random.IntN(len(pieces))]
		}
		encoded, _ := json.Marshal(text)
		want := strings.ReplaceAll(string(encoded), token[4:], token[4:8]+strings.Repeat("*", 54))
		if got := maskInPieces(random, key, string(encoded)); got != want || !json.Valid([]byte(got)) {
			t.Fatalf("seed %d: got %s, want %s", seed, got, want)
		}
	}
}

func TestEncodedKeysAreMasked(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 0))
	token := randomToken(random)
	for _, user := range []string{"a:", "ab:", "abc:"} {
		header := base64.StdEncoding.EncodeToString([]byte(user + token))
		if got := maskInPieces(random, token, header); strings.Count(got, "*") < 64 {
			t.Errorf("basic authentication as %q: got %s, want asterisks", user, got)
		}
	}
	wide := strings.Join(strings.Split(token, ""), "\x00") + "\x00"
	if got, want := string(result([]byte(maskInPieces(random, token, wide)))), `"`+token[:6]+strings.Repeat("*", 56)+`"`; got != want {
		t.Errorf("UTF-16: got %s, want %s", got, want)
	}
	jwt := "eyJhbGciOiJSUzI1NiJ9.eyJzdWIiOiJhIn0.x-" + token
	for _, text := range []string{jwt, strings.NewReplacer("-", "%2D", "_", "%5F").Replace(jwt), jwt[:len(jwt)-3]} {
		if got := maskInPieces(random, jwt+"~task~7", text); reveals(got, token) {
			t.Errorf("JWT %s: got %s, want no signature", text, got)
		}
	}
}

func TestOrdinaryOutputIsNeitherChangedNorDelayed(t *testing.T) {
	token := randomToken(rand.New(rand.NewPCG(2, 0)))
	for _, key := range []string{token + "~task~7", "quorate-no-token~task~7", "dev", ""} {
		var out strings.Builder
		w := &maskingWriter{secrets: newSecrets(nil, []string{"QUORATE_TOKEN=" + key}), next: &out}
		want := ""
		for _, text := range []string{"dev", " quorate-no-token~task~7", "\xff q", "rt_", " " + token[4:5], " " + token[4:8], "."} {
			w.Write([]byte(text))
			want += text
			if out.String() != want {
				t.Fatalf("key %q: got %q, want %q at once", key, out.String(), want)
			}
		}
	}
}

// recordingNode accepts and records whatever an agent stores with a task.
type recordingNode struct {
	mu     sync.Mutex
	stored bytes.Buffer
}

func (n *recordingNode) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	n.mu.Lock()
	defer n.mu.Unlock()
	n.stored.Write(body)
	var request api.StepsRequest
	if json.Unmarshal(body, &request) == nil && len(request.Steps) == 1 {
		fmt.Fprintf(w, `{"steps":[{"state":"done","value":%s}]}`, request.Steps[0].Value)
		return
	}
	io.WriteString(w, "{}")
}

func (n *recordingNode) text() string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.stored.String()
}

// connect returns a client whose token is in the file that TOKEN_PATH names.
func (n *recordingNode) connect(t *testing.T, token string) *client.Client {
	t.Helper()
	server := httptest.NewServer(n)
	t.Cleanup(server.Close)
	path := filepath.Join(t.TempDir(), "token")
	if err := os.WriteFile(path, []byte(token), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("TOKEN_PATH", path)
	cl, err := client.New(client.Config{URLs: []string{server.URL}, TokenFile: path})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { cl.Close() })
	return cl
}

func TestCommandStoresNoToken(t *testing.T) {
	random := rand.New(rand.NewPCG(3, 0))
	own, restricted, rotated := randomToken(random), randomToken(random), randomToken(random)
	for name, script := range map[string]string{
		"trace":         `set -ex; false "https://x:$QUORATE_TASK_KEY@host/"`,
		"result":        `printf '{"key":"%s"}' "$QUORATE_TASK_KEY"`,
		"cut by a tail": fmt.Sprintf(`printf '%%s%%0%dd' "$QUORATE_TASK_KEY" 0 >&2; exit 1`, MaxStderrBytes-50),
		"binary output": `printf '\377%s' "$QUORATE_TASK_KEY"`,
		"large output":  fmt.Sprintf(`echo "$QUORATE_TASK_KEY"; head -c %d /dev/zero | tr '\0' x`, MaxResultBytes),
		"outcome file":  `printf '{"verdict":"fail","error":"%s"}' "$QUORATE_TASK_KEY" >"$QUORATE_OUTCOME_FILE"`,
		"rotation":      `old=$(cat "$TOKEN_PATH"); echo ` + rotated + ` >"$TOKEN_PATH"; echo "$old"; cat "$TOKEN_PATH"`,
	} {
		var node recordingNode
		a := &Agent{cfg: Config{Client: node.connect(t, own), Command: []string{"sh", "-c", script}}}
		s := a.command(t.Context(), api.Lease{TaskID: "task", Epoch: 7, Attempt: 1}, "QUORATE_TASK_KEY="+restricted+"~task~7")
		a.uploads.Wait()
		stored := s.Error + string(s.Result) + node.text()
		hasToken := reveals(stored, own) || reveals(stored, restricted) || reveals(stored, rotated)
		if hasToken || !strings.Contains(stored, "********") {
			t.Errorf("%s: stored %.200q, want asterisks in place of each token", name, stored)
		}
	}
}

func TestStepPrintsItsKeyButDoesNotSaveIt(t *testing.T) {
	token := randomToken(rand.New(rand.NewPCG(4, 0)))
	var node recordingNode
	s, err := listenForSteps()
	if err != nil {
		t.Fatal(err)
	}
	defer s.stop()
	variable, revoke := s.admit(node.connect(t, token), "worker", &api.Lease{TaskID: "task"})
	defer revoke()
	t.Setenv(stepSocketEnv, variable)
	var out strings.Builder
	err = RunStep(t.Context(), StepConfig{Name: "url", Command: []string{"printf", token}, Stdout: &out})
	if err != nil || out.String() != token || reveals(node.text(), token) {
		t.Errorf("printed %q and saved %s (%v), want the token only printed", out.String(), node.text(), err)
	}
}

func TestReplayedStepHasTheWorkersToken(t *testing.T) {
	random := rand.New(rand.NewPCG(5, 0))
	token, other := randomToken(random), randomToken(random)
	output := encodeOutput([]byte("**** " + token + " " + base64.StdEncoding.EncodeToString([]byte("x:"+token))))
	saved := newSecrets(nil, []string{"QUORATE_TOKEN=" + token}).maskStep(output)
	for own, want := range map[string]json.RawMessage{token: output, other: saved} {
		replay := script{secrets: newSecrets(nil, []string{"QUORATE_TOKEN=" + own}), used: map[string]string{}, names: map[string]*nameUse{},
			kept: map[string]api.Step{"header": {Kind: api.StepValue, Value: saved}}}
		if got := replay.begin(stepBegin{Name: "header", Command: "echo"}).Step.Value; !bytes.Equal(got, want) {
			t.Errorf("token %s: got %s, want %s", own, got, want)
		}
	}
}

func TestReplayRevealsNoTokenThatTheCommandLacks(t *testing.T) {
	token := randomToken(rand.New(rand.NewPCG(6, 0)))
	s := newSecrets(new(recordingNode).connect(t, token), nil)
	if got := s.unmaskStep(s.maskStep(encodeOutput([]byte(token)))); reveals(string(got), token) {
		t.Errorf("got %s, want asterisks", got)
	}
}
