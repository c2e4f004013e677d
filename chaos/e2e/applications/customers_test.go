//go:build e2e

package applications

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/chaos/internal/releases"
	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

const (
	customersPage     = checkout + "/docs/govern/customers.md"
	customersPrograms = "testdata/customers"

	// One response costs 6, which exceeds the plan of the guide.
	costlyResponse = `{"id":"resp_1","object":"response","model":"gpt-5","usage":{"input_tokens":6000000,"output_tokens":0},
		"output":[{"type":"message","role":"assistant","content":[{"type":"output_text","text":"Because."}]}]}`
)

// guideBlocks returns the code blocks of the guide in one language.
func guideBlocks(t *testing.T, language string) (blocks []string) {
	page, err := os.ReadFile(customersPage)
	must(t, err)
	for _, match := range regexp.MustCompile("(?s)```"+language+"\n(.*?)```").FindAllSubmatch(page, -1) {
		blocks = append(blocks, string(match[1]))
	}
	if len(blocks) == 0 {
		t.Fatalf("%s has no %s block", customersPage, language)
	}
	return blocks
}

func TestCustomersGuideShowsTheTestedCode(t *testing.T) {
	indentation := regexp.MustCompile(`(?m)^[ \t]+`)
	for language, file := range map[string]string{"python": "app.py", "ts": "app.ts", "go": "app/main.go"} {
		program, err := os.ReadFile(customersPrograms + "/" + file)
		must(t, err)
		for _, block := range guideBlocks(t, language) {
			if !strings.Contains(indentation.ReplaceAllString(string(program), ""), indentation.ReplaceAllString(block, "")) {
				t.Errorf("%s lacks this block of the guide:\n%s", file, block)
			}
		}
	}
}

func TestCustomersGuide(t *testing.T) {
	t.Parallel()
	binary := currentBinary(t)
	for _, name := range []string{"go", "typescript"} {
		t.Run(name, func(t *testing.T) {
			runCustomersGuide(t, binary, languages[name](t, checkout, customersPrograms, "app")["app"])
		})
	}
}

func TestPythonCustomersGuide(t *testing.T) {
	if *frameworkPython == "" {
		t.Skip("needs -python PATH") // the python stage of CI installs the packages
	}
	t.Parallel()
	runCustomersGuide(t, currentBinary(t), []string{*frameworkPython, absolute(t, customersPrograms+"/app.py")})
}

// A backend runs the operations of the guide's application.
type backend struct {
	*testing.T
	cluster
	argv, env []string
}

func runCustomersGuide(t *testing.T, binary string, argv []string) {
	provider := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		_, _ = io.WriteString(w, costlyResponse) // the caller reports a broken connection
	}))
	t.Cleanup(provider.Close)
	c := startShardedCluster(t, binary, 4)
	_, err := c.admin.PutCredential(t.Context(), api.NewCredential{Name: "openai", Origin: provider.URL, Header: "Authorization: Bearer @-",
		Secret: "provider-secret", Allow: []string{"POST /v1/responses"}, While: "registered", Prices: []string{"gpt-5=1/1"}})
	must(t, err)
	b := backend{t, c, argv, c.environment(t, "app")}
	start(t, argv, b.env)
	operator := with(b.env, "QUORATE_TOKEN="+c.access.Token, "BINARY="+binary)
	run(t, ".", operator, "sh", "-ec", `quorate() { "$BINARY" "$@"; }`+"\n"+guideBlocks(t, "sh")[0])

	b.chatFailsAtItsLimit()
	b.directCallIsRefusedAtItsLimit()
	b.jobFansOut()
	must(t, submitOverStream(t, c, api.TaskSpec{Action: "idle", Target: "job", Customer: "streamed"}))
	equal(t, "the customer's tasks from a stream", len(c.tasks(t, api.TaskFilter{Customer: new("streamed")})), 1)
	eventually(t, "the charge of the guide's submission", func() bool { return b.plan("cus_81").Limits[0].Remaining == 194 })
}

func (b backend) do(operation, customer string) []byte {
	b.Helper()
	var stderr strings.Builder
	cmd := exec.CommandContext(b.Context(), b.argv[0], with(b.argv[1:], operation, customer)...)
	cmd.Env = b.env
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		b.Fatalf("%s for %s: %v\n%s", operation, customer, err, &stderr)
	}
	return out
}

func (b backend) plan(customer string) api.CustomerBudget {
	return decode[api.CustomerBudget](b.T, b.do("plan", customer))
}

func (b backend) awaitExhaustion(customer string) {
	eventually(b.T, "the end of the budget of "+customer, func() bool { return b.plan(customer).Exhausted })
}

func (b backend) chatFailsAtItsLimit() {
	const customer = "ann+1/é"
	equal(b.T, "the remaining amount before the first call", b.plan(customer).Limits[0].Remaining, 5)
	first := decode[[]string](b.T, b.do("submit", customer))[0]
	equal(b.T, "the answer", string(b.result(b.T, first).Result), `"Because."`)
	b.awaitExhaustion(customer)

	ids := decode[[]string](b.T, b.do("submit", customer))
	equal(b.T, "the customer's runs", fmt.Sprint(ids[1:]), fmt.Sprint([]string{ids[0], first}))
	b.failsAtOnce(ids[0])
	b.failsAtOnce(decode[string](b.T, b.do("chat", customer)))
	b.result(b.T, decode[string](b.T, b.do("chat", "bob")))
	b.awaitExhaustion("bob")
}

// failsAtOnce checks that a task is not deferred, which would last until the end of the month.
func (b backend) failsAtOnce(id string) {
	b.Helper()
	var task api.Task
	eventually(b.T, "the end of the first attempt", func() bool {
		var err error
		task, err = b.admin.Task(b.Context(), id, time.Second)
		return err == nil && (task.CompletedAt != nil || task.LastError != "")
	})
	isExplained := strings.Contains(task.LastError, "your plan's limit is reached")
	if task.State != "failed" || task.Attempts != 1 || !isExplained {
		b.Errorf("task %s is %s after %d attempts: %s; want a failure in the first attempt", id, task.State, task.Attempts, task.LastError)
	}
}

func (b backend) directCallIsRefusedAtItsLimit() {
	type response struct{ ID, Code string }
	equal(b.T, "the first direct call", decode[response](b.T, b.do("direct", "cy")), response{ID: "resp_1"})
	b.awaitExhaustion("cy")
	equal(b.T, "the second direct call", decode[response](b.T, b.do("direct", "cy")), response{Code: "budget_spent"})
}

func (b backend) jobFansOut() {
	customers := encode([]string{"dee", "eve"})
	id := b.submit(b.T, api.TaskSpec{FleetID: "app", Action: "report", Target: "all", Input: customers})
	equal(b.T, "the customers of the reports", fmt.Sprint(decode[[]string](b.T, b.result(b.T, id).Result)), "[dee eve]")
	schedule := decode[api.Schedule](b.T, b.get(b.T, "/v1/schedules/report:all?fleet_id=app"))
	equal(b.T, "the customer of the declared schedule", schedule.Task.Customer, "scheduled")
}

// A node from before customers must not take a request for one customer as a request for all, or for none.
func TestReleasedNodeRefusesCustomers(t *testing.T) {
	if testing.Short() {
		t.Skip("builds an earlier release")
	}
	t.Parallel()
	release := releases.All[slices.IndexFunc(releases.All, func(r releases.Release) bool { return r.Format == ledger.Format8 })]
	c := startClusterOf(t, release.Binary(t))
	spec := api.TaskSpec{Action: "idle", Target: "job"}
	c.submit(t, spec)
	refused := func(what string, err error, code string) {
		t.Helper()
		if e, ok := errors.AsType[*api.Error](err); !ok || e.Code != code {
			t.Errorf("%s: got %v, want %s", what, err, code)
		}
	}
	for _, filter := range []api.TaskFilter{{Action: "idle", Customer: new("a")}, {Action: "idle", NoParent: true}} {
		_, err := c.admin.Tasks(t.Context(), filter)
		refused("a list", err, "unknown_parameter")
		_, err = c.admin.CountTasks(t.Context(), api.TaskCountRequest{TaskFilter: filter})
		refused("a count", err, "unknown_parameter")
		_, err = c.admin.BulkPage(t.Context(), filter, api.BulkRequest{Verb: api.BulkCancel})
		refused("a cancellation", err, "unknown_parameter")
	}
	spec.Customer = "a"
	_, err := c.admin.Submit(t.Context(), spec)
	refused("a submission", err, "unknown_field")
	_, err = c.admin.SubmitBatch(t.Context(), []api.TaskSpec{spec})
	refused("a batch", err, "unknown_field")
	_, err = c.admin.SendKeyed(t.Context(), api.KeyedSend{Task: spec, Key: "k", Name: "message"})
	refused("a message", err, "unknown_field")
	_, err = c.admin.PutSchedule(t.Context(), api.Schedule{Name: "nightly", Cron: "@daily", Task: spec})
	refused("a schedule", err, "unknown_field")
	refused("a stream", submitOverStream(t, c, spec), "upgrade_not_finished")

	tasks := c.tasks(t, api.TaskFilter{})
	if len(tasks) != 1 || tasks[0].State != "ready" {
		t.Errorf("got the tasks %+v, want only the first, which is ready", tasks)
	}
}

func submitOverStream(t *testing.T, c cluster, spec api.TaskSpec) error {
	cfg := c.access
	cfg.Patience = 5 * time.Second // a refusal is retried for this long
	impatient, err := client.New(cfg)
	must(t, err)
	defer impatient.Close()
	submitter := impatient.Submitter()
	defer submitter.Close()
	verdicts, err := submitter.Submit(t.Context(), []api.TaskSpec{spec})
	if err == nil && verdicts[0].Error != nil {
		return verdicts[0].Error
	}
	return err
}
