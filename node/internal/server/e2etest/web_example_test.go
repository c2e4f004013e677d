//go:build e2e && unix

package e2etest_test

import (
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
)

// The mock model's text. A paused model stops after the opening.
const (
	reportOpening = "A report on %s.\n\nThe subject is older than it looks, and the sources agree on its outline. "
	reportEnding  = "They differ on the causes, which three recent studies trace to small effects that add up.\n\n" +
		"We recommend measuring before you decide. This text comes from a mock model."
)

// A shopServer is one version of the example's server.
type shopServer struct {
	language, file string
	stopStatus     string      // after SIGTERM; uvicorn ends by raising the signal again
	revision       [][2]string // replacements that make new runs send a copy to an archive
}

var shopServers = []shopServer{
	{"python", "app.py", "143", [][2]string{
		{`lease="10s"`, `lease="10s", revision=1`},
		{`    t.publish(stage="delivering")`, `    if t.revision >= 1:
        t.step("archive", deliver, t.id + "/copy", "archive@example.com", text)
    t.publish(stage="delivering")`},
	}},
	{"typescript", "server.ts", "0", [][2]string{
		{`lease: "10s"`, `lease: "10s", revision: 1`},
		{`  await t.publish({ stage: "delivering" });`, `  if (t.revision >= 1) await t.step("archive", () => deliver(t.id + "/copy", "archive@example.com", text));
  await t.publish({ stage: "delivering" });`},
	}},
}

// A shopScenario follows two customers. Each part continues from the state that the previous one has left.
type shopScenario struct {
	*shop
	server       shopServer
	acme, globex shopper
	want         providerCounts
}

// The application in docs/examples/web, started by its script and used through its page.
func TestWebExample(t *testing.T) {
	if *webPython == "" {
		t.Skip("needs -web-python PATH") // the web stage of CI installs the packages
	}
	for _, server := range shopServers {
		t.Run(server.language, func(t *testing.T) {
			t.Parallel()
			s := &shopScenario{shop: startShop(t, server.language), server: server}
			s.acme = shopper{startBrowser(t), s.shop, "acme"}
			s.globex = shopper{startBrowser(t), s.shop, "globex"}
			s.customersAreSeparate(s.reportSurvivesReload())
			s.failedDeliveryIsRefunded()
			s.repeatedOrderStartsOneRun()
			s.overrideRaisesSpentBudget()
			s.sigtermFinishesRunningStep()
			s.raiseBudget("globex") // an interrupted call costs money too
			s.unfinishedReportIsRefunded()
			s.reportSurvivesKill("shop")
			s.reportSurvivesKill("node")
			s.deployChangesOnlyNewRuns()
			for _, message := range append(s.acme.said, s.globex.said...) {
				if strings.Contains(message, "exceptionDetails") { // failed requests are expected
					t.Errorf("the page has thrown an exception: %s", message)
				}
			}
			s.ctrlCEndsEverything()
		})
	}
}

// beginReport pays for a report, and returns while the page shows its opening.
func (s *shopScenario) beginReport(customer shopper, topic string) string {
	s.t.Helper()
	s.mock("POST", "/model/pause")
	run := customer.order(topic, "me@example.com")
	customer.checkOut(run, "paid")
	customer.shows("status", "Writing your report…")
	customer.shows("text", fmt.Sprintf(reportOpening, topic))
	return run
}

// finishReport checks that the page has the whole text once, and that the report was paid and mailed once.
func (s *shopScenario) finishReport(customer shopper, topic string) {
	s.t.Helper()
	s.mock("POST", "/model/resume")
	customer.shows("status", "Delivered")
	s.expect("the text of "+topic, customer.eval("document.getElementById('text').textContent"), fmt.Sprintf(reportOpening, topic)+reportEnding)
	s.want.Checkouts++
	s.want.Paid++
	s.want.Mailed++
}

func (s *shopScenario) expectCounts(after string) {
	s.t.Helper()
	s.expect("the provider's records after "+after, s.counts(), s.want)
}

func (s *shopScenario) expectRefund(after string) {
	s.t.Helper()
	s.want.Checkouts++
	s.want.Paid++
	s.want.Refunded++
	s.want.RefundRequests++
	s.expectCounts(after)
}

func (s *shopScenario) reportSurvivesReload() string {
	const topic = "<i>Tides</i>"
	run := s.beginReport(s.acme, topic)
	s.acme.eval("document.getElementById('text').id = 'before'")
	s.acme.call("Page.reload", nil)
	s.acme.shows("text", fmt.Sprintf(reportOpening, topic))
	s.acme.shows("status", "Writing your report…")
	s.finishReport(s.acme, topic)
	s.acme.shows("runs", topic+"delivered")
	s.acme.shows("remaining", "$1.50")
	s.expect("elements made from the topic", s.acme.eval("document.querySelectorAll('i').length"), "0")
	s.expect("model calls", s.modelCalls(), 1)
	s.expectCounts("a reload")
	return run
}

func (s *shopScenario) customersAreSeparate(runOfAcme string) {
	ticket := func(customer, run string) int {
		status, _ := s.request("POST", s.url()+"/runs/"+run+"/ticket", customer, "")
		return status
	}
	s.expect("a ticket for the owner", ticket("acme", runOfAcme), http.StatusOK)
	s.expect("a ticket for another customer", ticket("globex", runOfAcme), http.StatusNotFound)
	s.expect("a ticket without a sign-in", ticket("", runOfAcme), http.StatusUnauthorized)
	s.expect("a ticket for an unknown run", ticket("acme", "unknown"), http.StatusNotFound)
	s.globex.view(runOfAcme)
	s.globex.shows("status", "There is no such order.")
	s.globex.shows("remaining", "$2.00")
	s.globex.shows("runs", "")
	s.globex.shows("text", "")

	s.globex.checkOut(s.globex.order("Dunes", "me@example.com"), "declined")
	s.globex.shows("status", "The order was cancelled. You pay nothing.")
	s.globex.shows("runs", "Dunescancelled")
	s.want.Checkouts++
	s.want.RefundRequests++
	s.expectCounts("a declined payment")
}

func (s *shopScenario) failedDeliveryIsRefunded() {
	s.acme.checkOut(s.acme.order("Glaciers", "bounce@example.com"), "paid")
	s.acme.shows("status", "We could not deliver the report, and have refunded you.")
	s.acme.shows("runs", "Glacierscancelled<i>Tides</i>delivered")
	s.expectRefund("a failed delivery")
}

func (s *shopScenario) unfinishedReportIsRefunded() {
	s.globex.checkOut(s.globex.order("Failure", "me@example.com"), "paid")
	s.globex.shows("status", "We could not write the report, and have refunded you.")
	s.globex.shows("text", "")
	s.expectRefund("a failure of the model")
}

func (s *shopScenario) repeatedOrderStartsOneRun() {
	order := func(topic string) (int, string) {
		return s.request("POST", s.url()+"/runs", "acme", `{"id":"twice","topic":"`+topic+`","email":"me@example.com"}`)
	}
	status, first := order("Comets")
	s.expect("the first order", status, http.StatusOK)
	_, second := order("Comets")
	s.expect("the repeated order", second, first)
	status, _ = order("Meteors")
	s.expect("a different order with the same ID", status, http.StatusConflict)
	status, _ = order("")
	s.expect("an order without a topic", status, http.StatusUnprocessableEntity)
	status, _ = order(strings.Repeat("x", 101))
	s.expect("an order with a long topic", status, http.StatusUnprocessableEntity)
	s.acme.checkOut(regexp.MustCompile(`"id":"(\w+)"`).FindStringSubmatch(first)[1], "paid")
	s.finishReport(s.acme, "Comets")
	s.expectCounts("a repeated order")
}

func (s *shopScenario) overrideRaisesSpentBudget() {
	const isRefusing = "!document.getElementById('limit').hidden && document.getElementById('submit').disabled"
	late := s.acme.order("Geysers", "me@example.com")
	s.beginReport(s.acme, "Monsoons")
	s.finishReport(s.acme, "Monsoons")
	s.acme.shows("remaining", "$0.00")
	s.acme.await("the notice of the limit", isRefusing)
	status, _ := s.request("POST", s.url()+"/runs", "acme", `{"id":"over","topic":"Reefs","email":"me@example.com"}`)
	s.expect("an order at the limit", status, http.StatusPaymentRequired)

	s.acme.checkOut(late, "paid")
	s.acme.shows("status", "We could not write the report, and have refunded you.")
	s.expectRefund("a payment at the limit")
	s.expect("model calls", s.modelCalls(), 4)
	s.globex.shows("remaining", "$2.00")

	s.acme.await("the notice of the limit", isRefusing)
	s.raiseBudget("acme")
	s.acme.shows("remaining", "$8.00")
	s.expect("the notice after the override", s.acme.eval("document.getElementById('limit').hidden"), "true")
	s.beginReport(s.acme, "Volcanoes")
	s.acme.keep(s.server.language + "-shop.png")
	s.finishReport(s.acme, "Volcanoes")
	s.expectCounts("an override")
}

func (s *shopScenario) sigtermFinishesRunningStep() {
	s.beginReport(s.globex, "Rivers")
	calls := s.modelCalls()
	awaitRestart := s.signal("shop", syscall.SIGTERM)
	s.finishReport(s.globex, "Rivers")
	awaitRestart()
	s.expect("the exit status after SIGTERM", s.awaitOutput(`The shop ended with status (\d+)\.`), s.server.stopStatus)
	s.expect("model calls after SIGTERM", s.modelCalls(), calls)
	s.expectCounts("SIGTERM")
}

// reportSurvivesKill leaves the page open, so the page itself must discard the interrupted text.
func (s *shopScenario) reportSurvivesKill(process string) {
	topic := "Life after the " + process
	s.beginReport(s.globex, topic)
	calls := s.modelCalls()
	s.signal(process, syscall.SIGKILL)()
	s.await("a new model call", func() bool { return s.modelCalls() > calls })
	s.finishReport(s.globex, topic)
	s.expectCounts("a kill of the " + process)
}

func (s *shopScenario) deployChangesOnlyNewRuns() {
	old := s.globex.order("Fossils", "me@example.com")
	path := filepath.Join(s.dir, s.server.file)
	content, err := os.ReadFile(path)
	s.must(err)
	source := string(content)
	for _, change := range s.server.revision {
		s.expect("occurrences of "+change[0], strings.Count(source, change[0]), 1)
		source = strings.Replace(source, change[0], change[1], 1)
	}
	s.must(os.WriteFile(path, []byte(source), 0o600))
	s.signal("shop", syscall.SIGTERM)()

	s.globex.checkOut(old, "paid")
	s.finishReport(s.globex, "Fossils")
	s.expectCounts("a run from before the deploy")
	s.beginReport(s.globex, "Seedlings")
	s.finishReport(s.globex, "Seedlings")
	s.want.Archived++
	s.expectCounts("a run from after the deploy")
}

func (s *shopScenario) ctrlCEndsEverything() {
	processes := map[string]int{}
	for _, name := range []string{"node", "proxy", "mock", "shop"} {
		processes[name] = s.pid(name)
	}
	s.interrupt()
	for name, pid := range processes {
		s.expect("a probe of the "+name+" after Ctrl-C", syscall.Kill(pid, 0), syscall.ESRCH)
	}
	_, err := os.Stat(s.data)
	s.expect("the data was deleted", os.IsNotExist(err), true)
}

func TestWebExampleNamesMissingPackages(t *testing.T) {
	if *webPython == "" {
		t.Skip("needs -web-python PATH") // the web stage of CI installs the packages
	}
	empty := t.TempDir()
	if out, err := exec.Command(*webPython, "-m", "venv", "--without-pip", empty).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	script := exec.Command("../../../../docs/examples/web/start.sh", "python")
	script.Env = append(os.Environ(), "PYTHON="+filepath.Join(empty, "bin/python"), fmt.Sprint("PORT=", freePorts(t, shopPorts)))
	out, err := script.CombinedOutput()
	if want := "pip install fastapi httpx openai uvicorn"; err == nil || !strings.Contains(string(out), want) {
		t.Errorf("got %v and %q, want a failure with %q", err, out, want)
	}
}
