package logins

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

// delegation lets the coding agents that `quorate agent run` starts act as its agent. Their own tokens can
// act only as their own sessions. It is stored like their logins, and never in an environment variable,
// which a model could print.
type delegation struct {
	Token    string   `json:"token"`
	TokenID  string   `json:"token_id,omitempty"` // set if the token was created for the delegation
	Programs []string `json:"programs"`           // coding agents that are connected to the runner's cluster
	PID      int      `json:"pid"`
}

func delegationFile(agentID string) (string, error) {
	path, err := loginsFile()
	return filepath.Join(filepath.Dir(path), "runners", fmt.Sprintf("%x.json", sha256.Sum256([]byte(agentID)))), err
}

func readDelegation(agentID string) (d delegation) {
	if path, err := delegationFile(agentID); err == nil {
		if b, err := os.ReadFile(path); err == nil && json.Unmarshal(b, &d) != nil {
			return delegation{}
		}
	}
	return d
}

// RunnerToken returns the token with which a coding agent can act as the given runner, if there is one.
func RunnerToken(program, agentID string) (token string, ok bool) {
	d := readDelegation(agentID)
	return d.Token, slices.Contains(d.Programs, program)
}

// revokeTimeout bounds the revocation of a delegated token when its runner exits.
const revokeTimeout = 5 * time.Second

// Delegate lets this user's connected coding agents act as the agent of m until end is called. It does
// nothing if none is connected to the cluster of cl. An administrator's token is never passed on: Delegate
// creates one that can act only as that agent. Any other token of own is passed on unchanged.
func Delegate(ctx context.Context, cl *client.Client, own Login, m *api.Manifest) (end func() error, err error) {
	end = func() error { return nil }
	connected := Agents()
	if len(connected) == 0 {
		return end, nil
	}
	at, err := PublicEndpoints(ctx, cl)
	if err != nil {
		return end, err
	}
	d := delegation{Token: own.Token, PID: os.Getpid()}
	for _, x := range connected {
		if x.SameCluster(at) || x.Authority == "" && x.SameCluster(own) {
			d.Programs = append(d.Programs, x.Program)
		}
	}
	path, err := delegationFile(m.AgentID)
	if err != nil || len(d.Programs) == 0 {
		return end, err
	}
	t, err := cl.CreateToken(ctx, api.NewToken{Name: m.AgentID, Roles: []string{api.RoleAgent}, FleetID: m.FleetID, Agents: []string{m.AgentID}})
	if e, ok := errors.AsType[*api.Error](err); err == nil {
		d.Token, d.TokenID = t.Token, t.ID
	} else if !ok || e.Status != http.StatusForbidden {
		return end, err
	}
	if old := readDelegation(m.AgentID); old.TokenID != "" && d.TokenID != "" {
		_ = cl.RevokeToken(ctx, old.TokenID) // left by a killed runner; it may be revoked already
	}
	return func() (err error) {
		if now := readDelegation(m.AgentID); now.PID != d.PID || now.TokenID != d.TokenID {
			return nil // a newer runner has replaced the delegation
		}
		if d.TokenID != "" {
			ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), revokeTimeout)
			defer cancel()
			if err := cl.RevokeToken(ctx, d.TokenID); err != nil {
				return fmt.Errorf("run `quorate token revoke %s`: %w", d.TokenID, err)
			}
		}
		return os.Remove(path)
	}, writePrivateJSON(path, d)
}
