//go:build e2e && unix

package e2etest_test

import (
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"
)

var (
	webPython = flag.String("web-python", "", "a Python with fastapi, httpx, openai and uvicorn, for the example web application")
	webBinary = flag.String("quorate", "", "absolute path of the quorate binary for the example web application; default a new build")
)

// shopPorts is the number of consecutive ports that start.sh uses.
const shopPorts = 6

// A shop is a copy of docs/examples/web, run by its own start.sh, which restarts the processes that a test kills.
type shop struct {
	t      *testing.T
	dir    string // the copy
	data   string // the script's directory, with a file NAME.pid for each process
	port   int
	script *exec.Cmd
	exited chan struct{}
}

func startShop(t *testing.T, language string) *shop {
	s := &shop{t: t, dir: t.TempDir(), port: freePorts(t, shopPorts), exited: make(chan struct{})}
	clone, err := filepath.Abs("../../../..")
	s.must(err)
	example := filepath.Join(clone, "docs/examples/web")
	for _, name := range []string{"start.sh", "index.html", "app.py", "server.ts", "package.json"} {
		content, err := os.ReadFile(filepath.Join(example, name))
		s.must(err)
		s.must(os.WriteFile(filepath.Join(s.dir, name), content, 0o600))
	}
	if language == "typescript" {
		_, err = os.Stat(filepath.Join(example, "node_modules/quorate/dist/index.js"))
		s.must(err) // the script would otherwise install packages in the checkout
		s.must(os.Symlink(filepath.Join(example, "node_modules"), filepath.Join(s.dir, "node_modules")))
	}
	output, err := os.Create(filepath.Join(s.dir, "output"))
	s.must(err)
	defer output.Close()
	s.script = exec.Command("bash", filepath.Join(s.dir, "start.sh"), language)
	s.script.Env = append(os.Environ(), "PORT="+strconv.Itoa(s.port), "PYTHON="+*webPython, "PYTHONDONTWRITEBYTECODE=1",
		"QUORATE_SOURCE="+clone, "QUORATE_BINARY="+*webBinary)
	s.script.Stdout = output
	s.script.Stderr = output
	s.script.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // like a terminal's foreground job
	s.must(s.script.Start())
	go func() {
		_ = s.script.Wait() // an interrupted script has no meaningful status
		close(s.exited)
	}()
	t.Cleanup(func() {
		s.interrupt()
		if t.Failed() {
			t.Logf("output of start.sh:\n%s", s.output())
		}
	})
	s.data = s.awaitOutput(`cat (\S+)/shop\.pid`)
	return s
}

// freePorts returns the first of n free ports. They are below the ephemeral range, so they stay free during a restart.
func freePorts(t *testing.T, n int) int {
	isFree := func(first int) bool {
		for port := first; port < first+n; port++ {
			listener, err := net.Listen("tcp", "127.0.0.1:"+strconv.Itoa(port))
			if err != nil {
				return false
			}
			listener.Close()
		}
		return true
	}
	for range 100 {
		if first := 10000 + n*rand.N(10000/n); isFree(first) {
			return first
		}
	}
	t.Fatalf("found no %d consecutive free ports", n)
	return 0
}

func (s *shop) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *shop) expect(what string, got, want any) {
	s.t.Helper()
	if got != want {
		s.t.Fatalf("%s: got %#v, want %#v", what, got, want)
	}
}

func (s *shop) url() string     { return fmt.Sprint("http://127.0.0.1:", s.port) }
func (s *shop) mockURL() string { return fmt.Sprint("http://127.0.0.1:", s.port+2) }

func (s *shop) output() string {
	content, err := os.ReadFile(filepath.Join(s.dir, "output"))
	s.must(err)
	return string(content)
}

func (s *shop) await(what string, done func() bool) {
	s.t.Helper()
	for end := time.Now().Add(5 * time.Minute); !done(); {
		select {
		case <-s.exited:
			s.t.Fatalf("start.sh has exited before %s", what)
		case <-time.After(50 * time.Millisecond): // polls a state that has no notification
		}
		if time.Now().After(end) {
			s.t.Fatalf("timed out waiting for %s", what)
		}
	}
}

// awaitOutput returns the pattern's first group, once the script has printed a match.
func (s *shop) awaitOutput(pattern string) string {
	s.t.Helper()
	expression := regexp.MustCompile(pattern)
	s.await("the output "+pattern, func() bool { return expression.MatchString(s.output()) })
	return expression.FindStringSubmatch(s.output())[1]
}

// pid returns 0 while the process is being replaced.
func (s *shop) pid(name string) int {
	content, _ := os.ReadFile(filepath.Join(s.data, name+".pid"))
	pid, _ := strconv.Atoi(strings.TrimSpace(string(content)))
	return pid
}

// signal signals a process. The returned function waits until the script has replaced it and the shop responds.
func (s *shop) signal(name string, signal syscall.Signal) (awaitRestart func()) {
	old := s.pid(name)
	if old == 0 {
		s.t.Fatalf("the %s is not running", name)
	}
	s.must(syscall.Kill(old, signal))
	return func() {
		s.await("a new "+name, func() bool { return s.pid(name) != 0 && s.pid(name) != old })
		s.await("the shop's response", func() bool {
			status, _ := s.request("GET", s.url()+"/account", "acme", "")
			return status == http.StatusOK
		})
	}
}

// interrupt presses Ctrl-C, and waits for the script's end.
func (s *shop) interrupt() {
	select {
	case <-s.exited:
		return
	default:
	}
	s.must(syscall.Kill(-s.script.Process.Pid, syscall.SIGINT))
	select {
	case <-s.exited:
	case <-time.After(3 * time.Minute):
		s.t.Fatalf("start.sh still runs after Ctrl-C:\n%s", s.output())
	}
}

// raiseBudget runs the override that the script suggests, for any customer.
func (s *shop) raiseBudget(customer string) {
	command := strings.Replace(s.awaitOutput(`(QUORATE_API=.* budget override .*)`), " acme ", " "+customer+" ", 1)
	if out, err := exec.CommandContext(s.t.Context(), "sh", "-c", command).CombinedOutput(); err != nil {
		s.t.Fatalf("%s: %v\n%s", command, err, out)
	}
}

// request returns the status 0 and the error's text if there is no response.
func (s *shop) request(method, url, customer, body string) (int, string) {
	request, err := http.NewRequestWithContext(s.t.Context(), method, url, strings.NewReader(body))
	s.must(err)
	request.Close = true // the server may be restarted before the next request
	request.Header.Set("Content-Type", "application/json")
	request.Header.Set("X-Demo-Customer", customer)
	response, err := (&http.Client{Timeout: time.Minute}).Do(request)
	if err != nil {
		return 0, err.Error()
	}
	defer response.Body.Close()
	content, err := io.ReadAll(response.Body)
	if err != nil {
		return 0, err.Error()
	}
	return response.StatusCode, string(content)
}

func (s *shop) mock(method, path string) string {
	s.t.Helper()
	status, body := s.request(method, s.mockURL()+path, "", "")
	s.expect(path+" at the mock", status, http.StatusOK)
	return body
}

func (s *shop) modelCalls() int {
	calls, err := strconv.Atoi(s.mock("GET", "/model/calls"))
	s.must(err)
	return calls
}

// providerCounts are the totals at the mock provider. Paid includes the payments that were refunded.
type providerCounts struct{ Checkouts, Paid, Refunded, RefundRequests, Mailed, Archived int }

func (s *shop) counts() (counts providerCounts) {
	var records struct {
		Payments map[string]struct {
			Status         string
			RefundRequests int `json:"refund_requests"`
		}
		Mail map[string]struct{ To string }
	}
	s.must(json.Unmarshal([]byte(s.mock("GET", "/records")), &records))
	for _, payment := range records.Payments {
		counts.Checkouts++
		counts.RefundRequests += payment.RefundRequests
		if payment.Status == "paid" || payment.Status == "refunded" {
			counts.Paid++
		}
		if payment.Status == "refunded" {
			counts.Refunded++
		}
	}
	for _, message := range records.Mail {
		if message.To == "archive@example.com" {
			counts.Archived++
		} else {
			counts.Mailed++
		}
	}
	return counts
}

// A shopper is a customer with a browser.
type shopper struct {
	*browser
	shop *shop
	name string
}

// shows waits until an element has exactly this text.
func (s shopper) shows(id, text string) {
	s.t.Helper()
	s.await(fmt.Sprintf("%q in #%s", text, id), fmt.Sprintf("document.getElementById(%q)?.textContent === %q", id, text))
}

// view loads the page anew, with a run or without.
func (s shopper) view(run string) {
	s.open("about:blank") // a change of the fragment alone would load nothing
	s.open(s.shop.url() + "/?customer=" + s.name + "#" + run)
}

// order fills in the form, and returns the run's ID once the page offers its checkout.
func (s shopper) order(topic, email string) string {
	s.t.Helper()
	s.view("")
	s.eval("document.forms.order.topic.select(); document.forms.order.topic.focus()")
	s.press(topic, "Tab", email, "Enter")
	s.shows("status", "Waiting for your payment")
	return s.eval("location.hash.slice(1)")
}

// checkOut presses the button "paid" or "declined" on the provider's page, and returns to the run.
func (s shopper) checkOut(run, button string) {
	s.t.Helper()
	s.view(run)
	s.await("the link to the checkout", "!document.getElementById('checkout').hidden")
	s.open(s.eval("document.getElementById('checkout').href"))
	s.eval(fmt.Sprintf("document.querySelector('button[value=%s]').click()", button))
	s.await("the provider's receipt", fmt.Sprintf("document.body?.innerText.includes('Status: %s')", button))
	s.view(run)
}
