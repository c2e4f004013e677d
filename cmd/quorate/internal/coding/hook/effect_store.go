package hook

import (
	"cmp"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/logins"
	"github.com/quorate/quorate/node/api"
)

// attemptRetention is how long an outcome that cannot be reported stays on disk.
const attemptRetention = 7 * 24 * time.Hour

// effectStore is the directory that all of a user's sessions with one fleet share. Each record is a file
// that is replaced atomically, so there are no locks. Writes are best effort: a missing record can cause a
// question or an unknown outcome, but never lets a command run.
type effectStore struct{ dir string } // empty if the user has no cache directory

func effectStoreOf(x *logins.Agent) effectStore {
	cache, err := os.UserCacheDir()
	if err != nil {
		return effectStore{}
	}
	fleet := append(slices.Sorted(slices.Values(x.API)), x.Fleet)
	return effectStore{filepath.Join(cache, "quorate", "effects", lineDigest(strings.Join(fleet, "\n"))[:16])}
}

func (s effectStore) read(name string, v any) bool {
	if s.dir == "" {
		return false
	}
	b, err := os.ReadFile(filepath.Join(s.dir, name))
	return err == nil && json.Unmarshal(b, v) == nil
}

func (s effectStore) write(name string, v any) {
	if s.dir != "" {
		_ = logins.ReplaceFile(filepath.Join(s.dir, name), jsonOf(v), 0o600, 0o700)
	}
}

func (s effectStore) delete(name string) {
	if s.dir != "" {
		_ = os.Remove(filepath.Join(s.dir, name))
	}
}

// effectSeries says where to start looking for the open request of a command.
type effectSeries struct {
	Number   int  `json:"number"`
	Reopened bool `json:"reopened,omitempty"` // that request was rejected, and the user has replied since
}

func (s effectStore) series(id string) (x effectSeries) {
	if !s.read(filepath.Join("series", id), &x) {
		return effectSeries{}
	}
	return x
}

func (s effectStore) saveSeries(id string, x effectSeries) { s.write(filepath.Join("series", id), x) }

// effectAttempt is one effect of one tool call, from before the command starts until its outcome is reported.
type effectAttempt struct {
	Agent      string `json:"agent"`
	Call       string `json:"call,omitempty"`
	Line       string `json:"line_sha256,omitempty"`
	Dir        string `json:"dir,omitempty"`
	Subagent   string `json:"subagent,omitempty"`
	Transcript string `json:"transcript,omitempty"`
	Provable   bool   `json:"provable,omitempty"`

	Request api.ActionRequest `json:"request,omitzero"`
	TaskID  string            `json:"task,omitempty"`
	Epoch   uint64            `json:"epoch,omitempty"`   // 0 until the cluster has confirmed the lease
	Asked   bool              `json:"asked,omitempty"`   // the user was asked instead of the cluster
	Report  *api.Settlement   `json:"report,omitempty"`  // the outcome, until the cluster has it
	Overdue bool              `json:"overdue,omitempty"` // reported as unknown, but a late result still counts

	// A record with these fields says instead that the session was told of a rejection.
	Series   string `json:"series,omitempty"`
	Rejected int    `json:"rejected,omitempty"` // number of the request
}

func (a *effectAttempt) file() string {
	return filepath.Join("attempts", a.Agent+"."+cmp.Or(a.Series, a.Request.InstanceID)+".json")
}

func (s effectStore) save(a *effectAttempt)   { s.write(a.file(), a) }
func (s effectStore) remove(a *effectAttempt) { s.delete(a.file()) }

// attempts returns the attempts whose file name, which starts with the agent ID, has a prefix. It deletes
// expired ones.
func (s effectStore) attempts(prefix string) (list []*effectAttempt) {
	if s.dir == "" {
		return nil
	}
	files, _ := os.ReadDir(filepath.Join(s.dir, "attempts")) // absent until the first attempt
	for _, f := range files {
		a, name := new(effectAttempt), filepath.Join("attempts", f.Name())
		if st, err := f.Info(); err == nil && time.Since(st.ModTime()) > attemptRetention {
			s.delete(name)
		} else if strings.HasPrefix(f.Name(), prefix) && s.read(name, a) && a.file() == name {
			list = append(list, a)
		}
	}
	return list
}
