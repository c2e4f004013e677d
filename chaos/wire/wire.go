package wire

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/quorate/quorate/node/api"
)

// maxProblemBytes bounds the error body that is read.
const maxProblemBytes = 64 << 10

// Pool returns an HTTP client for Clients to share. It keeps up to conns idle connections per node.
func Pool(conns int) *http.Client {
	return &http.Client{Transport: &http.Transport{
		MaxIdleConnsPerHost: conns, DisableCompression: true,
		DialContext: (&net.Dialer{Timeout: 2 * time.Second}).DialContext,
	}}
}

// Client talks to one node.
type Client struct {
	Base string // http://host:port
	HTTP *http.Client
}

// Certain reports whether a failed call definitely had no effect, because the node rejected it or
// the connection was never established. Otherwise the outcome is unknown.
func Certain(err error) bool {
	if e := Problem(err); e != nil {
		return e.Retry != api.RetrySameKey && e.Status != http.StatusBadGateway
	}
	var op *net.OpError
	return errors.As(err, &op) && op.Op == "dial"
}

// Problem returns the node's error response in err, or nil if there is none.
func Problem(err error) *api.Error {
	e, _ := errors.AsType[*api.Error](err)
	return e
}

// verdicts checks that a batch request returned one verdict for each of its n items.
func verdicts[T any](list []T, n int, err error) ([]T, error) {
	if err != nil {
		return nil, err
	}
	if len(list) != n {
		return nil, fmt.Errorf("wire: %d verdicts for %d items", len(list), n)
	}
	return list, nil
}

// Submit submits tasks in one request and returns their verdicts in order.
func (c Client) Submit(ctx context.Context, specs []api.TaskSpec) ([]api.SubmitVerdict, error) {
	var out struct {
		Tasks []api.SubmitVerdict `json:"tasks"`
	}
	err := c.Do(ctx, http.MethodPost, "/v1/tasks", specs, &out)
	return verdicts(out.Tasks, len(specs), err)
}

// Declare requests permission to perform actions and returns their verdicts in order.
func (c Client) Declare(ctx context.Context, list []api.ActionRequest) ([]api.ActionVerdict, error) {
	var out struct {
		Actions []api.ActionVerdict `json:"actions"`
	}
	err := c.Do(ctx, http.MethodPost, "/v1/actions", list, &out)
	return verdicts(out.Actions, len(list), err)
}

// Resolve settles a task whose outcome is unknown.
func (c Client) Resolve(ctx context.Context, task string, r api.Resolution) error {
	return c.Do(ctx, http.MethodPost, "/v1/tasks/"+url.PathEscape(task)+"/resolve", r, nil)
}

// Lease requests up to max tasks, waiting at most wait for the first.
func (c Client) Lease(ctx context.Context, agent string, max int, wait time.Duration) ([]api.Lease, error) {
	out, err := fetch[api.Leases](ctx, c, http.MethodPost, "/v1/leases", api.LeaseRequest{AgentID: agent, Max: max, WaitSeconds: wait.Seconds()})
	return out.Tasks, err
}

// Settle reports the outcomes of held tasks and returns their verdicts in order.
func (c Client) Settle(ctx context.Context, agent string, list []api.Settlement) ([]api.SettleVerdict, error) {
	in := struct {
		AgentID  string           `json:"agent_id"`
		Outcomes []api.Settlement `json:"outcomes"`
	}{agent, list}
	var out struct {
		Outcomes []api.SettleVerdict `json:"outcomes"`
	}
	err := c.Do(ctx, http.MethodPost, "/v1/leases/settle", in, &out)
	return verdicts(out.Outcomes, len(list), err)
}

// Offer offers a held task to another agent.
func (c Client) Offer(ctx context.Context, o api.Offer) (api.Handoff, error) {
	return fetch[api.Handoff](ctx, c, http.MethodPost, "/v1/handoff", o)
}

// Accept accepts a handoff.
func (c Client) Accept(ctx context.Context, handoff, agent string) (api.HandoffTaken, error) {
	return fetch[api.HandoffTaken](ctx, c, http.MethodPost, "/v1/handoff/"+url.PathEscape(handoff)+"/accept", api.HandoffReply{AgentID: agent})
}

// Reserve requests a reservation, queuing for at most wait.
func (c Client) Reserve(ctx context.Context, r api.NewReservation, wait time.Duration) (api.Reservation, error) {
	return fetch[api.Reservation](ctx, c, http.MethodPost, "/v1/reservations?wait="+wait.String(), r)
}

// Release releases a reservation.
func (c Client) Release(ctx context.Context, id string) error {
	return c.Do(ctx, http.MethodDelete, "/v1/reservations/"+url.PathEscape(id), nil, nil)
}

// Register registers an agent with its capabilities.
func (c Client) Register(ctx context.Context, agent string, capabilities ...string) error {
	in := struct {
		AgentID      string   `json:"agent_id"`
		Capabilities []string `json:"capabilities"`
	}{agent, capabilities}
	return c.Do(ctx, http.MethodPost, "/v1/agents/register", in, nil)
}

// Tasks reads the whole task list, page by page.
func (c Client) Tasks(ctx context.Context) ([]api.Task, error) {
	return allPages(ctx, c, "/v1/tasks", url.Values{"limit": {strconv.Itoa(api.MaxPage)}}, func(p api.TaskPage) ([]api.Task, string) { return p.Tasks, p.NextCursor })
}

// allPages fetches every page of a list. The function split returns a page's items and its next cursor.
func allPages[P, T any](ctx context.Context, c Client, path string, q url.Values, split func(P) ([]T, string)) (all []T, err error) {
	for {
		page, err := fetch[P](ctx, c, http.MethodGet, path+"?"+q.Encode(), nil)
		if err != nil {
			return nil, err
		}
		items, cursor := split(page)
		if all = append(all, items...); cursor == "" {
			return all, nil
		}
		q.Set("cursor", cursor)
	}
}

// Agents returns the first page of registered agents.
func (c Client) Agents(ctx context.Context) ([]api.Agent, error) {
	page, err := fetch[api.AgentPage](ctx, c, http.MethodGet, "/v1/agents?limit="+strconv.Itoa(api.MaxPage), nil)
	return page.Agents, err
}

// Cluster returns the node's view of the cluster.
func (c Client) Cluster(ctx context.Context) (api.Cluster, error) {
	return fetch[api.Cluster](ctx, c, http.MethodGet, "/v1/cluster", nil)
}

// Doctor returns the node's health checks.
func (c Client) Doctor(ctx context.Context) (api.Doctor, error) {
	return fetch[api.Doctor](ctx, c, http.MethodGet, "/v1/doctor", nil)
}

// Verify makes the node verify its audit logs on disk.
func (c Client) Verify(ctx context.Context) (api.LedgerVerification, error) {
	return fetch[api.LedgerVerification](ctx, c, http.MethodGet, "/v1/audit/verify", nil)
}

// Audit returns the audit records with the given verb, across all shards. It reads every page,
// because a busy node may end a page before it has scanned all shards.
func (c Client) Audit(ctx context.Context, verb string) ([]api.Record, error) {
	return allPages(ctx, c, "/v1/audit", url.Values{"verb": {verb}}, func(p api.RecordPage) ([]api.Record, string) { return p.Records, p.NextCursor })
}

// Export reads all audit records of the node, in shard and sequence order.
func (c Client) Export(ctx context.Context) ([]api.Record, error) {
	const path = "/v1/audit/export"
	resp, err := c.send(ctx, http.MethodGet, path, nil)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	var records []api.Record
	for d := json.NewDecoder(resp.Body); ; {
		var r api.Record
		if err := d.Decode(&r); errors.Is(err, io.EOF) {
			return records, nil
		} else if err != nil {
			return records, fmt.Errorf("wire: GET %s%s: %w", c.Base, path, err)
		}
		if r.Seq > 0 { // skip the header and the Merkle roots
			records = append(records, r)
		}
	}
}

// fetch calls Client.Do and returns the decoded response.
func fetch[T any](ctx context.Context, c Client, method, path string, in any) (out T, err error) {
	err = c.Do(ctx, method, path, in, &out)
	return out, err
}

// Do sends a request with the JSON body in, and decodes the response into out. Both in and out may be nil.
func (c Client) Do(ctx context.Context, method, path string, in, out any) error {
	resp, err := c.send(ctx, method, path, in)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err == nil && out != nil {
		err = json.Unmarshal(body, out)
	}
	if err != nil {
		return fmt.Errorf("wire: %s %s%s: %w", method, c.Base, path, err)
	}
	return nil
}

func (c Client) send(ctx context.Context, method, path string, in any) (*http.Response, error) {
	var body io.Reader
	if in != nil {
		b, err := json.Marshal(in)
		if err != nil {
			return nil, fmt.Errorf("wire: %s %s: %w", method, path, err)
		}
		body = bytes.NewReader(b)
	}
	req, err := http.NewRequestWithContext(ctx, method, c.Base+path, body)
	if err != nil {
		return nil, fmt.Errorf("wire: %w", err)
	}
	if in != nil {
		req.Header.Set("Content-Type", "application/json")
	}
	resp, err := c.HTTP.Do(req)
	if err != nil {
		return nil, fmt.Errorf("wire: %w", err)
	}
	if resp.StatusCode/100 == 2 {
		return resp, nil
	}
	defer resp.Body.Close()
	b, _ := io.ReadAll(io.LimitReader(resp.Body, maxProblemBytes)) // best effort, for the error message
	problem := new(api.Error)
	if json.Unmarshal(b, problem) != nil || problem.Code == "" {
		return nil, fmt.Errorf("wire: %s %s%s: %s: %.300s", method, c.Base, path, resp.Status, b)
	}
	return nil, fmt.Errorf("wire: %s %s%s: %w", method, c.Base, path, problem)
}
