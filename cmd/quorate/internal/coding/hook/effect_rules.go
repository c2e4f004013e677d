package hook

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/goccy/go-yaml"

	"github.com/quorate/quorate/cmd/quorate/internal/logins"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/cmdpattern"
	"github.com/quorate/quorate/node/client"
)

// rulesInterval is the minimum time between the refreshes of the rule cache that commands cause.
const rulesInterval = 30 * time.Second

// Files of the rule cache.
const (
	rulesFile     = "rules.json"
	refreshedFile = "refreshed.json" // time of the latest attempt to refresh
)

// errInvalidResponse reports a successful response that did not come from a working node.
var errInvalidResponse = errors.New("the response is not valid")

// ruleCache is what the hook remembers about a fleet's rules. It selects the commands to check, and decides
// whether to ask the user when the cluster is unavailable.
type ruleCache struct {
	Known    bool                 `json:"known"` // false if the rules were never read, or only in part
	Packs    []string             `json:"packs,omitempty"`
	Verbs    []string             `json:"verbs,omitempty"` // actions that a rule can apply to; * stands for all
	Patterns []cmdpattern.Pattern `json:"patterns,omitempty"`
}

func loadRules(x *logins.Agent) ruleCache { return effectStoreOf(x).rules() }

func (s effectStore) rules() (r ruleCache) {
	if !s.read(rulesFile, &r) {
		return ruleCache{}
	}
	return r
}

// covers reports whether a rule may apply to a verb.
func (r *ruleCache) covers(verb string) bool {
	return !r.Known || slices.Contains(r.Verbs, "*") || slices.Contains(r.Verbs, foldVerb(verb))
}

// foldVerb removes the differences that triggers ignore.
func foldVerb(verb string) string {
	return strings.NewReplacer("-", "", "_", "", " ", "").Replace(strings.ToLower(verb))
}

func (s effectStore) rulesAreStale() bool {
	var at time.Time
	return !s.read(refreshedFile, &at) || time.Since(at).Abs() > rulesInterval
}

// RefreshRules reads the rules that apply to a coding agent into the cache. If the cluster is unavailable,
// the cache stays as it is.
func RefreshRules(ctx context.Context, x *logins.Agent) {
	s := effectStoreOf(x)
	s.write(refreshedFile, time.Now())
	cl, err := clusterClient(x, x.Login, effectRetry)
	if err != nil {
		return
	}
	defer cl.Close()
	// Every decision lists the fleet's packs, including those that are pinned or bound to all fleets.
	if d, err := validateEffect(ctx, cl, api.ComplianceRequest{Task: api.TaskSpec{Action: "deploy", Target: "any"}}); err == nil {
		s.saveRules(ctx, cl, d.Packs)
	}
}

// validateEffect evaluates the rules for a task without submitting it.
func validateEffect(ctx context.Context, cl *client.Client, r api.ComplianceRequest) (api.ComplianceDecision, error) {
	d, err := cl.Validate(ctx, r)
	if err == nil && !slices.Contains([]string{"allow", "raise_level", "require_approval", "refuse"}, d.Decision) {
		err = errInvalidResponse
	}
	return d, err
}

// saveRules reads the named packs into the cache. If one cannot be read, the cache keeps its patterns and
// covers all verbs.
func (s effectStore) saveRules(ctx context.Context, cl *client.Client, packs []string) {
	old := s.rules()
	r, err := fetchRules(ctx, cl, packs)
	if err != nil {
		r = ruleCache{Patterns: old.Patterns}
	}
	if string(jsonOf(r)) != string(jsonOf(old)) {
		s.write(rulesFile, r)
	}
}

func fetchRules(ctx context.Context, cl *client.Client, packs []string) (r ruleCache, err error) {
	r = ruleCache{Known: true, Packs: packs}
	for _, name := range packs {
		p, err := cl.Pack(ctx, name)
		if err != nil {
			return r, err
		}
		patterns, err := packPatterns(p.Text)
		if err != nil {
			return r, err
		}
		r.Verbs, r.Patterns = append(r.Verbs, triggeredVerbs(p.Rules)...), append(r.Patterns, patterns...)
	}
	r.Verbs = slices.Compact(slices.Sorted(slices.Values(r.Verbs)))
	return r, nil
}

// triggeredVerbs returns the actions that a pack's rules name. It returns * for a rule that may select others.
func triggeredVerbs(parsed json.RawMessage) (verbs []string) {
	var rules []struct{ Trigger struct{ Verbs []string } }
	if json.Unmarshal(parsed, &rules) != nil {
		return []string{"*"}
	}
	for _, r := range rules {
		if len(r.Trigger.Verbs) == 0 {
			return []string{"*"}
		}
		for _, pattern := range r.Trigger.Verbs {
			action, _, _ := strings.Cut(pattern, ":")
			if strings.ContainsAny(action, "*@") {
				return []string{"*"}
			}
			verbs = append(verbs, foldVerb(action))
		}
	}
	return verbs
}

// packPatterns returns the command patterns in the text of a rule pack that a node has accepted.
func packPatterns(text string) ([]cmdpattern.Pattern, error) {
	if !strings.Contains(text, "commands") {
		return nil, nil
	}
	var pack struct {
		Native   any                  `yaml:"pack"`
		Commands []cmdpattern.Pattern `yaml:"commands"`
	}
	if err := yaml.NewDecoder(strings.NewReader(text)).Decode(&pack); err != nil {
		return nil, fmt.Errorf("cannot read the command patterns of a rule pack: %w", err)
	}
	if pack.Native == nil { // the other formats have no patterns
		return nil, nil
	}
	return pack.Commands, nil
}
