package a2a

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/internal/a2awire"
	"github.com/quorate/quorate/node/internal/cluster/forwarded"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/work/directory"
)

// maxSkills limits the skills on a card, because clients pass the whole card to a model.
const maxSkills = 50

// skillsOf returns the capabilities of the fleets visible to the caller, most common first. It also returns
// the number of capabilities omitted and the cluster's name.
func (s *server) skillsOf(ctx context.Context) (list []a2awire.Skill, more int, name string, err error) {
	o, err := directory.OverviewOp.Call(ctx, s.table, ops.None{})
	if err != nil {
		return nil, 0, "", err
	}
	seen := map[string]bool{}
	for _, f := range o.Fleets {
		more += f.More
		for _, c := range f.Capabilities {
			if seen[c] {
				continue
			}
			seen[c] = true
			if len(list) == maxSkills {
				more++
				continue
			}
			action, target, _ := strings.Cut(c, ":")
			about := "Send a message with metadata.skill " + strconv.Quote(text.Shown(c)) + "."
			if target == "*" {
				about = "Send a message with metadata.skill " + strconv.Quote(text.Shown(c)) + "; * may be replaced by any target."
			}
			list = append(list, a2awire.Skill{ID: c, Name: text.Shown(action + " " + target), Description: about, Tags: []string{text.Shown(action)}})
		}
	}
	return list, more, o.Cluster, nil
}

// cardFor builds the agent card for a request. It omits the skills if the caller is unauthorized.
func (s *server) cardFor(ctx context.Context, r *http.Request, unauthorized bool) (*a2awire.Card, error) {
	c := &a2awire.Card{Name: "Quorate", Version: cmp.Or(s.cfg.Version, "0"), Interfaces: []a2awire.Interface{{URL: forwarded.BaseURL(r) + Path, Binding: "JSONRPC", Version: a2awire.Version}},
		Description: "A fleet of agents. Each message becomes a task that one of the agents runs.",
		In:          []string{"application/json", "text/plain"}, Out: []string{"application/json", "text/plain"}}
	c.Capabilities = a2awire.Capabilities{Streaming: true, Push: true}
	if s.cfg.Asks != nil && s.cfg.Asks() {
		bearer := a2awire.Scheme{}
		bearer.HTTP.Scheme, bearer.HTTP.Description = "Bearer", "An API token from quorate token create"
		c.Schemes, c.Requirements, c.Capabilities.Extended = map[string]a2awire.Scheme{"token": bearer}, []map[string]a2awire.Scopes{{"schemes": {"token": {List: []string{}}}}}, true
	}
	if !unauthorized {
		list, more, name, err := s.skillsOf(ctx)
		if err != nil {
			return nil, err
		}
		if c.Skills = list; name != "" {
			c.Name = text.Shown(name)
		}
		if more > 0 {
			c.Description += " This card omits " + strconv.Itoa(more) + " more skills; GET /v1/agents lists them all."
		}
	}
	if len(c.Skills) == 0 { // a valid card needs at least one skill
		about := "No agent is registered yet."
		if fleet := api.CallerOf(ctx).Fleet; fleet != "" {
			about = "No agent is registered in fleet " + text.Shown(fleet) + ". Shared agents and pools may run its tasks; ask the cluster's operator for their skills."
		}
		if unauthorized {
			about = "Call GetExtendedAgentCard with a token to list the skills."
		}
		c.Skills = []a2awire.Skill{{ID: placeholderSkill, Name: "tasks", Description: about, Tags: []string{"tasks"}}}
	}
	return c, nil
}

// readCardOp is the operation that authorizes a caller to see the fleets' skills.
var readCardOp = &ops.Operation{Name: "read_agent_card", Scope: ops.View, Bound: true}

// wellKnown serves the public agent card. It omits the skills for unauthorized callers.
func (s *server) wellKnown(w http.ResponseWriter, r *http.Request) {
	ctx, unauthorized := r.Context(), false
	if s.cfg.Authenticator != nil {
		in, leave, err := s.cfg.Authenticator.Enter(r, readCardOp)
		if err == nil {
			defer leave()
			ctx = in
		}
		unauthorized = err != nil
	}
	c, err := s.cardFor(ctx, r, unauthorized)
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Vary", "Authorization")
	if s.cfg.Cluster != nil {
		if id := s.cfg.Cluster(); id != [16]byte{} {
			w.Header().Set(a2awire.ClusterHeader, a2awire.ClusterMark(id))
		}
	}
	if err != nil {
		e := problem.From(err)
		w.Header().Set("Content-Type", "application/problem+json")
		w.WriteHeader(max(e.Status, 400))
		_ = json.NewEncoder(w).Encode(e)
		return
	}
	b, _ := json.Marshal(c)                                // cannot fail: plain fields
	w.Header().Set("Cache-Control", "private, max-age=30") // the card depends on the caller, and changes when agents register
	w.Header().Set("ETag", fmt.Sprintf(`"%.16x"`, sha256.Sum256(b)))
	http.ServeContent(w, r, "", time.Now(), bytes.NewReader(append(b, '\n')))
}

func (s *server) extendedCard(ctx context.Context, c *call, _ *struct{}) error {
	if s.cfg.Asks == nil || !s.cfg.Asks() {
		return problem.RPCUnsupported("", "GET "+a2awire.CardPath+" returns the full card", "this cluster has no extended agent card")
	}
	out, err := s.cardFor(ctx, c.r, false)
	if err != nil {
		return err
	}
	return c.respond(out)
}
