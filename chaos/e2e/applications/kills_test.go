//go:build e2e

package applications

import (
	"flag"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
)

var kills = flag.Int("kills", 0, "number of SIGKILLs in TestKills")

const (
	maxReady       = 8 // tasks that wait for a worker
	killsPerRound  = 5 // the first of them hits a node
	stepsOfAnOrder = 5
)

// The moments at which a worker is killed. The worker is then waiting for the mock's response.
const (
	afterPayment = "after a payment"
	beforeSave   = "before a step was saved"
	afterSave    = "after a step was saved"
)

// A report tells the mock that a step's function runs, or that a step has returned a value.
type report struct {
	Task, Step string
	Epoch      uint64
	Value      int
}

// A trap kills the next worker of a language that reaches a moment.
type trap struct {
	language, moment string
	anyMomentAfter   time.Time // payments are too rare to always wait for one
	sprung           chan string
}

type killTest struct {
	*testing.T
	cluster
	mock     *mock
	programs map[string][]string // by language
	env      []string
	orders   map[string]string // task ID by order
	killed   map[string]int    // by description

	mu       sync.Mutex
	workers  map[string]*process // by language
	trap     *trap
	runs     []report // the value of a step is the index of the run that produced it
	returned []report
}

// TestKills runs one application in all languages at once, so its tasks move between them.
func TestKills(t *testing.T) {
	if *kills == 0 {
		t.Skip("run make kills") // it needs the machine for a minute
	}
	k := startKillTest(t, currentBinary(t), buildWorkers(t, checkout, "worker")["worker"])
	names := slices.Sorted(maps.Keys(k.programs))
	began, workerKills := time.Now(), 0
	for round := 0; round*killsPerRound < *kills; round++ {
		k.submitOrders()
		node := k.Nodes()[round%len(k.Nodes())]
		node.Kill()
		k.killed["a node"]++
		must(t, node.Start())
		for range min(killsPerRound, *kills-round*killsPerRound) - 1 {
			moment := []string{afterPayment, beforeSave, afterSave}[workerKills/len(names)%3]
			k.killWorker(names[workerKills%len(names)], moment, workerKills < len(names))
			workerKills++
		}
		must(t, k.AwaitFormed(t.Context()))
	}
	killing := time.Since(began)
	k.checkOrders()
	ticks := k.checkSchedule()
	t.Logf("%d kills in %.0f s, finished after %.0f s: %v", *kills, killing.Seconds(), time.Since(began).Seconds(), k.killed)
	t.Logf("%d orders, %d runs of %d steps, %d scheduled times", len(k.orders), len(k.runs), len(k.orders)*stepsOfAnOrder, ticks)
}

// buildWorkers returns the commands of programs in testdata, by name and then by language, with the SDKs of
// the source tree at root. The programs may use only what the latest release has.
func buildWorkers(t *testing.T, root string, names ...string) map[string]map[string][]string {
	programs := map[string]map[string][]string{}
	for _, name := range names {
		programs[name] = map[string][]string{}
	}
	for language, build := range languages {
		for name, argv := range build(t, root, "testdata", names...) {
			programs[name][language] = argv
		}
	}
	return programs
}

// startKillTest starts a cluster, the workers and a schedule that fires every second.
func startKillTest(t *testing.T, binary string, programs map[string][]string) *killTest {
	k := &killTest{T: t, cluster: startClusterOf(t, binary, "--auto-approve", "pay:*"), programs: programs,
		orders: map[string]string{}, killed: map[string]int{}, workers: map[string]*process{}}
	k.startMock()
	k.env = k.environment(t, "default")
	for name := range programs {
		k.startWorker(name)
	}
	everySecond := api.Schedule{Name: "tick", Cron: "* * * * * *", Overlap: api.OverlapAllow, Missed: api.MissedAll, Task: patient("tick", "second", nil)}
	_, err := k.admin.PutSchedule(t.Context(), everySecond)
	must(t, err)
	return k
}

// patient returns a task that no number of kills can fail.
func patient(action, target string, input any) api.TaskSpec {
	retries := 100
	return api.TaskSpec{Action: action, Target: target, Input: encode(input), LeaseSeconds: 10,
		RetryPolicy: &api.RetryPolicy{MaxRetries: &retries, Backoff: "fixed", InitialDelaySeconds: 0.05}}
}

func (k *killTest) startMock() {
	k.mock = startMock(k.T, func(r *http.Request) { k.reach(r, afterPayment) })
	record := func(list *[]report, moment string) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			report := read[report](r)
			k.mu.Lock()
			*list = append(*list, report)
			index := len(*list) - 1
			k.mu.Unlock()
			k.reach(r, moment)
			respond(w, index)
		}
	}
	k.mock.mux.Handle("POST /run", record(&k.runs, beforeSave))
	k.mock.mux.Handle("POST /returned", record(&k.returned, afterSave))
}

func (k *killTest) startWorker(language string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.workers[language] = start(k.T, k.programs[language], with(k.env, "BANK_URL="+k.mock.URL))
}

// reach kills the worker that has sent the request, if the trap is set for it.
func (k *killTest) reach(r *http.Request, moment string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	t := k.trap
	if t != nil && t.language == r.Header.Get("Language") && (t.moment == moment || time.Now().After(t.anyMomentAfter)) {
		k.trap = nil
		k.workers[t.language].kill()
		t.sprung <- moment
	}
}

func (k *killTest) killWorker(language, moment string, exactly bool) {
	t := &trap{language, moment, time.Now().Add(time.Second), make(chan string, 1)}
	if exactly {
		t.anyMomentAfter = time.Now().Add(2 * timeout)
	}
	k.mu.Lock()
	k.trap = t
	k.mu.Unlock()
	eventually(k.T, "the "+language+" worker to be killed "+moment, func() bool {
		k.submitOrders()
		return len(t.sprung) > 0
	})
	k.killed[language+" "+<-t.sprung]++
	k.startWorker(language)
}

// submitOrders adds an order, unless the workers are behind.
func (k *killTest) submitOrders() {
	page, err := k.admin.Tasks(k.Context(), api.TaskFilter{FleetID: "default", States: []string{"ready"}, Limit: maxReady})
	if err != nil || len(page.Tasks) == maxReady {
		return // a shard is electing its leader, or the workers are busy
	}
	order := fmt.Sprint("order-", len(k.orders))
	k.orders[order] = k.submit(k.T, patient("ship", "order", order))
}

func (k *killTest) checkOrders() {
	saved := map[[2]string]int{} // by task and step
	for order, id := range k.orders {
		equal(k.T, "result of "+order, decode[string](k.T, k.result(k.T, id).Result), receipt(order))
		equal(k.T, "payments of "+order, k.mock.paymentsOf(order), 1)
		for _, step := range decode[api.StepPage](k.T, k.get(k.T, "/v1/tasks/"+id+"/steps")).Steps {
			if step.Kind == api.StepValue {
				saved[[2]string{id, step.Name}] = decode[int](k.T, step.Value)
			}
		}
	}
	equal(k.T, "saved steps", len(saved), len(k.orders)*stepsOfAnOrder)
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, r := range k.returned {
		equal(k.T, fmt.Sprintf("value of step %s of %s in epoch %d", r.Step, r.Task, r.Epoch), r.Value, saved[[2]string{r.Task, r.Step}])
	}
	// The saved run was committed under its lease, so every later lease has it. An earlier holder may
	// still be running, because a lease cannot stop a process.
	for index, r := range k.runs {
		kept := saved[[2]string{r.Task, r.Step}]
		if winner := k.runs[kept]; r.Epoch > winner.Epoch || r.Epoch == winner.Epoch && index > kept {
			k.Errorf("step %s of %s was saved in epoch %d, and ran again in epoch %d", r.Step, r.Task, winner.Epoch, r.Epoch)
		}
	}
}

// checkSchedule returns the number of times that have fired. They must be consecutive seconds.
func (k *killTest) checkSchedule() int {
	var times []time.Time
	eventually(k.T, "the schedule to catch up", func() bool {
		next := decode[api.Schedule](k.T, k.get(k.T, "/v1/schedules/tick")).NextAt
		return next != nil && time.Since(*next) < time.Second
	})
	_, err := k.admin.PauseSchedule(k.Context(), api.ScheduleRef{Name: "tick"})
	must(k.T, err)
	for _, task := range k.tasks(k.T, api.TaskFilter{Action: "tick"}) {
		context := k.result(k.T, task.TaskID).Context
		times = append(times, decode[struct{ Schedule api.ScheduledTime }](k.T, context).Schedule.At)
	}
	slices.SortFunc(times, time.Time.Compare)
	for i := 1; i < len(times); i++ {
		equal(k.T, fmt.Sprint("time between the firing at ", times[i], " and the one before"), times[i].Sub(times[i-1]), time.Second)
	}
	if len(times) == 0 {
		k.Error("the schedule has never fired")
	}
	return len(times)
}
