package remote

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/internal/a2awire"
	"github.com/quorate/quorate/node/internal/fastjson"
	"github.com/quorate/quorate/node/internal/problem"
)

// Remote is the stored configuration of a remote A2A agent.
type Remote struct {
	Card   string   `json:"card"` // agent card URL
	URL    string   `json:"url"`  // JSON-RPC endpoint
	Tenant string   `json:"tenant,omitempty"`
	Skills []string `json:"skills"`
	Can    []string `json:"can"` // capabilities
	Max    int      `json:"max"`
	Header string   `json:"header,omitempty"` // header template for the token; empty means bearer authentication
}

const (
	maxRemoteSkills = 32      // further skills on a card are ignored
	maxCard         = 1 << 20 // bytes
)

// readCard fetches and validates a remote agent's card. address is the card's URL, or the agent's origin or endpoint.
// header is the header template for the token; if it is empty, the card supplies the template. own is this
// cluster's ID: readCard rejects this cluster's card, because tasks would loop.
func readCard(ctx context.Context, client *http.Client, own [16]byte, address, header, token string) (r Remote, about string, err error) {
	u, err := url.Parse(address)
	if err != nil {
		return r, "", problem.BadAgentCard.Errorf("the address is not a valid URL")
	}
	if strings.HasSuffix(u.Path, ".json") {
		return fetchCard(ctx, client, own, u, header, token)
	}
	r, about, err = fetchCard(ctx, client, own, u.JoinPath(a2awire.CardPath), header, token)
	if err == nil || strings.Trim(u.Path, "/") == "" {
		return r, about, err
	}
	for _, card := range []*url.URL{u.JoinPath("..", a2awire.CardPath), u.ResolveReference(&url.URL{Path: a2awire.CardPath})} {
		r, about, failed := fetchCard(ctx, client, own, card, header, token)
		if failed == nil && strings.HasPrefix(r.URL+"/", u.JoinPath("/").String()) { // otherwise it describes another agent of the host
			return r, about, nil
		}
	}
	return r, "", err
}

func fetchCard(ctx context.Context, client *http.Client, own [16]byte, u *url.URL, header, token string) (r Remote, about string, err error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, u.String(), nil)
	if err != nil {
		return r, "", problem.BadAgentCard.Errorf("cannot build an HTTP request for the address")
	}
	setHeaders(req, header, token)
	a, err := client.Do(req)
	if err != nil {
		return r, "", problem.BadAgentCard.Errorf("cannot reach %s: %v", u.Host, unwrapURLError(err))
	}
	defer a.Body.Close()
	b, err := io.ReadAll(io.LimitReader(a.Body, maxCard+1))
	if err != nil {
		return r, "", problem.BadAgentCard.Errorf("reading the card of %s: %v", u.Host, err)
	}
	if a.StatusCode != http.StatusOK {
		return r, "", problem.BadAgentCard.Errorf("%s returned HTTP status %d", u.Host, a.StatusCode)
	}
	if a.Header.Get(a2awire.ClusterHeader) == a2awire.ClusterMark(own) {
		return r, "", problem.BadAgentCard.Errorf("%s is this cluster, so tasks would loop; agents connected to this cluster need no address", u.Host)
	}
	return parseCard(b, u, header)
}

// parseCard validates the agent card that was served at u.
func parseCard(b []byte, u *url.URL, header string) (r Remote, about string, err error) {
	if len(b) > maxCard {
		return r, "", problem.BadAgentCard.Errorf("the card of %s exceeds %d bytes", u.Host, maxCard)
	}
	var c a2awire.Card
	if e := fastjson.Lenient(a2awire.Canonical(b), &c); e != nil {
		return r, "", problem.BadAgentCard.Errorf("%s did not return a valid agent card: %s", u.Host, e.Detail)
	}
	i := slices.IndexFunc(c.Interfaces, func(f a2awire.Interface) bool {
		return strings.EqualFold(f.Binding, "JSONRPC") && strings.HasPrefix(f.Version+".", a2awire.Version+".")
	})
	if i < 0 {
		return r, "", problem.BadAgentCard.Errorf("%s does not support A2A %s over JSON-RPC", u.Host, a2awire.Version)
	}
	at, err := url.Parse(c.Interfaces[i].URL)
	if err != nil || at.Scheme != u.Scheme || at.Host != u.Host { // send the token only to the configured host
		return r, "", problem.BadAgentCard.Errorf("the card of %s points to another host; use that host's address instead", u.Host)
	}
	if at.User != nil || at.Fragment != "" {
		return r, "", problem.BadAgentCard.Errorf("the interface URL in the card of %s must not have a user name or a fragment", u.Host)
	}
	r = Remote{Card: u.String(), URL: at.String(), Tenant: c.Interfaces[i].Tenant, Header: cmp.Or(header, keyHeader(&c))}
	for _, s := range c.Skills {
		action, target, named := strings.Cut(s.ID, ":")
		if !named {
			target = "*"
		}
		if action == "" || target == "" || len(r.Skills) == maxRemoteSkills || len(s.ID) > 100 || strings.ContainsAny(action, "* ") || text.Name(action) != nil || text.Name(target) != nil {
			continue
		}
		r.Skills, r.Can = append(r.Skills, s.ID), append(r.Can, action+":"+target)
	}
	return r, text.Shown(c.Description), nil
}

// keyHeader returns the header template for the agent's API key. It returns "" if the agent accepts
// bearer tokens or declares no key header.
func keyHeader(c *a2awire.Card) (header string) {
	for _, s := range c.Schemes {
		if strings.EqualFold(s.HTTP.Scheme, "bearer") {
			return ""
		}
		if s.Key.Location == "header" && s.Key.Name != "" && (header == "" || s.Key.Name < header) {
			header = s.Key.Name
		}
	}
	if header != "" {
		header += ": " + api.SecretMark
	}
	return header
}

func setHeaders(r *http.Request, header, token string) {
	r.Header.Set("A2A-Version", a2awire.Version)
	r.Header.Set("User-Agent", "quorate")
	if token != "" {
		name, value, _ := strings.Cut(cmp.Or(header, "Authorization: Bearer "+api.SecretMark), ":")
		r.Header.Set(name, strings.Replace(strings.TrimSpace(value), api.SecretMark, token, 1))
	}
}

// unwrapURLError unwraps a url.Error so that the message omits the URL.
func unwrapURLError(err error) error {
	if e := new(url.Error); errors.As(err, &e) {
		return e.Err
	}
	return err
}

// skillOf returns the remote agent's skill ID for the leased task.
func (r *Remote) skillOf(l *api.Lease) string {
	if slices.Contains(r.Skills, l.Action) {
		return l.Action
	}
	return l.Action + ":" + l.Target
}

// messageOf builds the n-th message of a task. A task submitted over A2A keeps its parts.
func (r *Remote) messageOf(l *api.Lease, n int) *a2awire.Message {
	m := &a2awire.Message{MessageID: fmt.Sprintf("quorate-%s-%d", l.TaskID, n), ContextID: contextAt(l, n), Role: a2awire.RoleUser}
	t := api.Task{TaskID: l.TaskID, TaskSpec: api.TaskSpec{Input: l.Input, Context: l.Context, Description: l.Description}}
	metadata := map[string]any{"skill": r.skillOf(l), "target": l.Target, "idempotency_key": cmp.Or(l.IdempotencyKey, l.TaskID)}
	if l.Handoff != nil {
		metadata["handoff"] = l.Handoff
	}
	if was := a2awire.History(&t); was != nil {
		m.Parts = was[0].Parts
	} else {
		if present(l.Context) {
			metadata["context"] = l.Context
		}
		if l.Description != "" {
			m.Parts = append(m.Parts, a2awire.TextPart(l.Description))
		}
		if len(l.Input) > 0 {
			m.Parts = append(m.Parts, a2awire.PartOf(l.Input))
		}
	}
	if len(m.Parts) == 0 {
		m.Parts = []a2awire.Part{a2awire.TextPart(l.Action + " " + l.Target)}
	}
	m.Metadata = encode(metadata)
	return m
}

// contextAt returns a context ID unique to message n of a task. It is used to look up the remote
// task that the message started.
func contextAt(l *api.Lease, n int) string { return fmt.Sprintf("quorate-%s-%d", l.TaskID, n) }
