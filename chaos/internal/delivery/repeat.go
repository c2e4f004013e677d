package delivery

import (
	"context"
	"errors"
	"net/http"

	"github.com/quorate/quorate/chaos/internal/caller"
	"github.com/quorate/quorate/chaos/wire"
	"github.com/quorate/quorate/node/api"
)

// A client repeats a request only after a fault, and then unchanged. That misses deduplication which depends on the node
// or on the rest of a batch. The workload therefore repeats acknowledged requests on purpose.

// maxRepeats limits the tries of a repetition, because all other nodes may have left the cluster.
const maxRepeats = 8

// errNoOtherNode ends a repetition without a check.
var errNoOtherNode = errors.New("no other node has answered")

// sender sends one request to a node.
type sender func(context.Context, wire.Client) error

// poster returns the sender of a POST request.
func poster(path string, in, out any) sender {
	return func(ctx context.Context, node wire.Client) error {
		return caller.CallNode(ctx, node, http.MethodPost, path, in, out)
	}
}

// sendAnywhere tries random nodes until one has accepted or permanently rejected a request, and returns its index.
func sendAnywhere(ctx context.Context, as *caller.Caller, send sender) (node int, err error) {
	for more := true; more; more = caller.Sleep(ctx, caller.RetryPause) {
		node = as.Draw(len(as.Direct))
		if err := send(ctx, as.Direct[node]); err == nil || caller.IsFinal(err) {
			return node, err
		}
	}
	return node, ctx.Err()
}

// sendElsewhere is like sendAnywhere, but avoids one node and may give up with errNoOtherNode.
func sendElsewhere(ctx context.Context, as *caller.Caller, avoided int, send sender) error {
	for range maxRepeats {
		node := (avoided + 1 + as.Draw(len(as.Direct)-1)) % len(as.Direct)
		if err := send(ctx, as.Direct[node]); err == nil || caller.IsFinal(err) {
			return err
		}
		if !caller.Sleep(ctx, caller.RetryPause) {
			break
		}
	}
	return errNoOtherNode
}

// settler returns the sender of a batch of reports. It stores the verdict of the last one, and fails with its error.
func settler(agent string, reports []api.Settlement, last *api.SettleVerdict) sender {
	return func(ctx context.Context, node wire.Client) error {
		ctx, cancel := context.WithTimeout(ctx, caller.RequestTimeout)
		defer cancel()
		verdicts, err := node.Settle(ctx, agent, reports)
		if err != nil {
			return err
		}
		*last = verdicts[len(verdicts)-1]
		return errorOf(last.Error)
	}
}

// errorOf avoids an error that holds a nil pointer.
func errorOf(problem *api.Error) error {
	if problem == nil {
		return nil
	}
	return problem
}

// repeatReport sends a holder's acknowledged report to another node, behind the previous report of any job.
func (l *Load) repeatReport(ctx context.Context, j *job, report api.Settlement, node int, first api.SettleVerdict) {
	batch := []api.Settlement{report}
	if previous := l.lastReport.Swap(&report); previous != nil {
		batch = []api.Settlement{*previous, report}
	}
	var again api.SettleVerdict
	err := sendElsewhere(ctx, l.admin, node, settler(courier, batch, &again))
	if errors.Is(err, errNoOtherNode) {
		return
	}
	same := err == nil && again.Replayed && again.TaskID == first.TaskID
	if report.Verdict == api.VerdictComplete {
		same = same && again.State == first.State
	} else if err != nil { // the task has moved on
		same = again.Error != nil
	}
	j.with(func() {
		j.checks.Checked(ruleRepeatedReport)
		if !same {
			j.violation(ruleRepeatedReport, "answers %s at epoch %d with %+v, and its repetition with %+v, %v", report.Verdict, report.Epoch, first, again, err)
		}
	})
}

// keyHeader adds an Idempotency-Key to each request.
type keyHeader struct {
	next http.RoundTripper
	key  string
}

func (h keyHeader) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Header.Set("Idempotency-Key", h.key)
	return h.next.RoundTrip(r)
}

// retrier returns the sender of a manual retry. All its requests have the same key.
func retrier(id string, out *api.Task) sender {
	return func(ctx context.Context, node wire.Client) error {
		node.HTTP = &http.Client{Transport: keyHeader{node.HTTP.Transport, "retry-" + id}}
		return poster("/v1/tasks/"+id+"/retry", struct{}{}, out)(ctx, node)
	}
}
