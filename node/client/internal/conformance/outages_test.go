//go:build e2e && !race

package conformance_test

import (
	"flag"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/quorate/quorate/chaos/testseed"
	"github.com/quorate/quorate/node/api"
)

var outageOrderCount = flag.Int("outage-orders", 10, "number of generated orders that meet outages, for each SDK")

func init() { scenarios["outages"] = outages }

// retryInterval is how often the operator ends the backoffs.
const retryInterval = 250 * time.Millisecond

// An outageOperator runs a shop that has outages. It retries tasks to end their backoffs, and after they have failed.
type outageOperator struct {
	*operator
	books  shop
	byName map[string]*outageOrder
	urls   map[fault]string
}

// With default retry options, an order that meets only outages is paid once and shipped, without a refund or a repeated
// submission. One that is cancelled or refused completes when it is retried.
func outages(f *fixture) {
	p := &outageOperator{books: shop{}, byName: map[string]*outageOrder{}, urls: serveFaults(f)}
	p.operator = &operator{fixture: f, random: testseed.Rand(0, 3), counts: map[string]int{}}
	for seed := range *outageOrderCount {
		o := generateOutageOrder(f, seed)
		p.orders = append(p.orders, o.order)
		p.byName[o.name] = o
		p.books[o.name] = o.account
	}
	defer p.report()
	defer p.serve()()
	f.startBoth(append(f.direct(), "SLOTS=128", "DEFAULT_RETRIES=1", "FINISH_REQUESTS=1", "QUORATE_STRICT="+pick(p.random, "0", "0", "1")))
	for round := range 2 {
		for _, o := range p.orders {
			p.begin(p.byName[o.name], round)
		}
		p.endBackoffs()
		for _, o := range p.byName {
			task := f.task(o.id)
			p.counts[task.State]++
			o.checkRound(round, task)
		}
	}
}

// serveFaults returns a URL for each fault.
func serveFaults(f *fixture) map[fault]string {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		status, _ := strconv.Atoi(r.URL.Path[1:]) // the paths are below
		if status == http.StatusTooManyRequests {
			w.Header().Set("Retry-After", "2")
		}
		w.WriteHeader(status)
	}))
	f.Cleanup(server.Close)
	// The port of an idle connection is taken, and has no listener. It must be bound explicitly. Otherwise Linux may
	// also give it to a client that dials it, which then connects to itself.
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)}}
	idle, err := dialer.Dial("tcp", server.Listener.Addr().String())
	must(f.T, err)
	f.Cleanup(func() { idle.Close() })
	return map[fault]string{refusedConnection: "http://" + idle.LocalAddr().String(), unavailable: server.URL + "/503", rateLimited: server.URL + "/429"}
}

// serve responds to the workers' calls until stop is called.
func (p *outageOperator) serve() (stop func()) {
	var running sync.WaitGroup
	stopped := make(chan struct{})
	running.Go(func() {
		for {
			select {
			case c := <-p.calls:
				running.Go(func() { p.respond(c) })
			case <-stopped:
				return
			}
		}
	})
	return func() {
		close(stopped)
		running.Wait()
	}
}

func (p *outageOperator) respond(c *call) {
	name, _, _ := strings.Cut(c.Item, ":")
	o := p.byName[name]
	failure, cancels := o.admit(c)
	if cancels {
		o.operating.Lock()
		o.isCancelled = true
		p.cancel(o.order)
		o.operating.Unlock()
	}
	switch verb := verbOf(c.Item); {
	case failure != "" && c.Kind == "effect":
		c.send("fetch_in_effect", p.urls[failure])
	case failure != "":
		c.send("fetch", p.urls[failure])
	case verb == mail || verb == notify:
		c.send("return", c.Item)
	default:
		p.books.respond(c)
	}
}

// admit counts a request. It returns the request's fault or "", and whether the order is cancelled now.
func (o *outageOrder) admit(c *call) (failure fault, cancels bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if c.Kind == "verify" {
		return "", false
	}
	if verbOf(c.Item) == mail {
		o.mails[c.Item]++
		o.noteLocked("%s by %s", c.Item, c.ID)
		return "", false
	}
	if faults := o.faults[c.Item]; len(faults) > 0 {
		failure = faults[0]
		o.faults[c.Item] = faults[1:]
		o.noteLocked("%s %s of %s: %s", c.Kind, c.Item, c.ID, failure)
	}
	o.requests++
	return failure, o.round == 0 && o.requests == o.cancelAt
}

// begin submits an order, or retries it if it has not completed.
func (p *outageOperator) begin(o *outageOrder, round int) {
	o.operating.Lock()
	defer o.operating.Unlock()
	o.beginRound(round, nil)
	o.isCancelled = false
	if round == 0 {
		o.id = p.client.do("submit", submission{Kind: o.kind, Item: o.name})
	} else if task := p.task(o.id); task.State != "completed" {
		p.retry(task)
	}
}

// endBackoffs retries the unfinished orders and undo tasks until all tasks have finished.
func (p *outageOperator) endBackoffs() {
	var tasks []api.Task
	defer func() { // also after a timeout
		for _, task := range unfinished(tasks) {
			o, item := p.orderOf(task)
			o.violate("%s %s is still %s: %s", item, task.TaskID, task.State, task.LastError)
		}
	}()
	ticker := time.NewTicker(retryInterval)
	defer ticker.Stop()
	// The orders need hundreds of requests, which a loaded machine makes slowly, so each wait is for one task.
	for isDone := false; !isDone; {
		finished := len(tasks) - len(unfinished(tasks))
		eventually(p.T, "another task to finish", func() bool {
			<-ticker.C
			previous := tasks
			tasks = p.list(api.TaskFilter{})
			open := unfinished(tasks)
			p.retryWaiting(open)
			// One listing is no snapshot of all shards.
			isDone = len(open) == 0 && slices.EqualFunc(previous, tasks, func(a, b api.Task) bool { return a.UpdatedAt.Equal(b.UpdatedAt) })
			return isDone || len(tasks)-len(open) > finished
		})
	}
}

// retryWaiting retries each undo task that is in a backoff, and for any other such task its order.
func (p *outageOperator) retryWaiting(tasks []api.Task) {
	targets := map[string]*outageOrder{}
	for _, task := range tasks {
		if !task.InBackoff {
			continue
		}
		o, item := p.orderOf(task)
		id := o.id
		if verb := verbOf(item); verb == reverse || verb == void {
			id = task.TaskID
		}
		targets[id] = p.byName[o.name]
	}
	var retries sync.WaitGroup
	for id, o := range targets {
		retries.Go(func() { p.endBackoff(o, id) })
	}
	retries.Wait()
}

func (p *outageOperator) endBackoff(o *outageOrder, id string) {
	o.operating.Lock()
	defer o.operating.Unlock()
	if o.isCancelled && id == o.id {
		return
	}
	task, err := p.cluster.admin.Task(p.Context(), id, 0)
	if err == nil && task.CompletedAt == nil && task.State != "rolling_back" { // otherwise a retry would start it again
		_, err = p.cluster.admin.Retry(p.Context(), id)
		o.note("retry of %s to end a backoff: %s", id, errorCode(err))
	}
	if err != nil && errorCode(err) != "bad_state" { // the backoff may have ended
		o.violate("retry of %s to end a backoff: %v", id, err)
	}
}

// checkRound compares the books with the order's task at the end of a round.
func (o *outageOrder) checkRound(round int, task api.Task) {
	o.note("%s is %s after %d attempts: %s", o.id, task.State, task.Attempts, task.LastError)
	o.cancelled = task.State == "cancelled" || task.UndoCause == "cancelled"
	isStopped := round == 0 && (o.fate == refusedOrder || o.cancelled)
	switch balance := o.balance(); {
	case task.State == "completed" && balance != fulfilled:
		o.violate("the order is completed and %s, want %s", balance, fulfilled)
	case task.State == "completed":
		o.checkCompleted(round)
	case !isStopped:
		o.violate("the order is %s although only outages stopped it, want completed", task.State)
	case o.recovery == byUndo && balance != unsold:
		o.violate("the order is %s and %s, want %s", task.State, balance, unsold)
	}
}

func (o *outageOrder) checkCompleted(round int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	complain := func(text string) { o.violations = append(o.violations, "round "+strconv.Itoa(round)+": "+text) }
	if o.fate == onlyOutages && o.refunded {
		complain("an outage has caused a refund")
	}
	if o.fate == onlyOutages && slices.Contains(o.lines(), wire) {
		complain("an outage has reached a fallback despite outage_wait")
	}
	for request, count := range o.mails {
		// A retry repeats the submissions after an undone step, and one that a cancellation has kept from being recorded.
		mayRepeat := o.fate == cancelledOrder || o.refunded
		if count == 0 || count > 1 && !mayRepeat {
			complain(request + " was submitted " + strconv.Itoa(count) + " times, want once")
		}
	}
}
