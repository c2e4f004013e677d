//go:build e2e

package advicetest_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/chaos/proc"
	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

type adviceCase struct {
	name    string
	options nodetest.Options
	run     func(*operator)
}

var (
	single = nodetest.Options{Nodes: 1}
	secure = nodetest.Options{Nodes: 1, Secure: true}
)

func TestAdvice(t *testing.T) {
	binary := must(proc.Build(t.Context(), t.TempDir()))(t)
	recommended := recommendations(t)
	help := adviceCase{"help", single, func(o *operator) {
		for _, r := range recommended {
			if command := commandAt(r.text, r.offset); slices.Contains(strings.Fields(strings.ReplaceAll(command, "--", "")), "help") {
				o.run(command)
				*o.followed = append(*o.followed, r.mention)
			}
		}
	}}
	cases := slices.Concat(taskCases, settingCases, clusterCases, capacityCases, damageCases, workstationCases, []adviceCase{help})
	var followed []mention
	ran := 0
	for _, x := range cases {
		t.Run(x.name, func(t *testing.T) {
			ran++
			sh := newShell(t, binary)
			if x.name == codingAgentCase { // agents dial the advertised address, so it must be the shell's
				x.options.Config = func(c *node.Config) { c.Advertise = "api=" + sh.tcpAddr }
			}
			nodetest.Run(t, x.options, func(t *testing.T, c *nodetest.Cluster) {
				x.run(&operator{Cluster: c, t: t, ctx: t.Context(), shell: sh, followed: &followed})
			})
		})
	}
	if ran == len(cases) {
		expectComplete(t, recommended, followed)
	}
}

// operator reads advice and follows it.
type operator struct {
	*nodetest.Cluster
	t        *testing.T
	ctx      context.Context
	shell    *shell
	advice   string      // the last output of doctor or task why
	until    func() bool // if set, it ends the next command
	followed *[]mention
}

// printed is the output of a command.
type printed struct {
	t    *testing.T
	text string
}

func (p printed) shows(want string) {
	p.t.Helper()
	if !strings.Contains(p.text, want) {
		p.t.Fatalf("the output lacks %q:\n%s", want, p.text)
	}
}

func (o *operator) ok(_ any, err error) {
	o.t.Helper()
	if err != nil {
		o.t.Fatal(err)
	}
}

func (o *operator) write(name, text string) {
	o.ok(nil, os.WriteFile(filepath.Join(o.shell.dir, name), []byte(text), 0o700))
}

// run runs a command that must succeed.
func (o *operator) run(line string) printed {
	o.t.Helper()
	out, err := o.shell.run(o.Cluster, line, o.until)
	o.until = nil
	if err != nil {
		o.t.Fatalf("%s: %v\n%s", line, err, out)
	}
	if strings.HasPrefix(line, "quorate task why ") {
		o.advice = out
	}
	return printed{o.t, out}
}

func (o *operator) why(id string) printed {
	o.t.Helper()
	return o.run("quorate task why " + id)
}

func (o *operator) awaitCheck(name string, wantProblem bool) {
	o.t.Helper()
	o.Eventually(fmt.Sprintf("a problem in the check %q to be %t", name, wantProblem), func() error {
		d, err := o.Running()[0].Doctor(o.ctx)
		problems := slices.DeleteFunc(d.Checks, func(c api.DoctorCheck) bool { return c.Hint == "" })
		if slices.ContainsFunc(problems, func(c api.DoctorCheck) bool { return c.Name == name }) != wantProblem {
			return fmt.Errorf("%+v", problems)
		}
		return err
	})
}

// warned waits until a check reports a problem, and reads its advice.
func (o *operator) warned(check string) {
	o.t.Helper()
	o.awaitCheck(check, true)
	o.doctor(check)
}

func (o *operator) cured(check string) {
	o.t.Helper()
	o.awaitCheck(check, false)
}

// doctor reads the lines that the command prints for a check.
func (o *operator) doctor(check string) printed {
	out, _ := o.shell.run(o.Cluster, "quorate doctor", nil) // some problems set its exit code
	lines := regexp.MustCompile(`(?m)^L\d \S+ +\w+ +` + regexp.QuoteMeta(check) + ` .*\n( +→.*\n)?`)
	o.advice = strings.Join(lines.FindAllString(out, -1), "")
	return printed{o.t, o.advice}
}

// commandEnd matches the punctuation or the word at which a sentence continues after a command.
var commandEnd = regexp.MustCompile("[`;)]|, |\\. |$| (or|to|for|and|before|shows|lists|runs|repeats|retries)\\b")

func commandAt(line string, offset int) string {
	rest := line[offset:]
	return rest[:commandEnd.FindStringIndex(rest)[0]]
}

// follow runs the recommended command that starts with "quorate " and prefix. The other arguments are pairs of a
// placeholder and its value.
func (o *operator) follow(prefix string, placeholders ...string) printed {
	o.t.Helper()
	return o.run(o.command(prefix, placeholders...))
}

// confirm is like follow for a command that asks for confirmation.
func (o *operator) confirm(prefix string) {
	o.t.Helper()
	o.run(o.command(prefix) + " --yes")
}

func (o *operator) command(prefix string, placeholders ...string) string {
	o.t.Helper()
	for line := range strings.SplitSeq(o.advice, "\n") {
		offset := strings.Index(line, "quorate "+prefix)
		if offset < 0 {
			continue
		}
		*o.followed = append(*o.followed, mention{line, offset})
		words := strings.Split(commandAt(line, offset), " ")
		for pair := range slices.Chunk(placeholders, 2) {
			i := slices.Index(words, pair[0])
			if i < 0 || pair[0] != strings.ToUpper(pair[0]) {
				o.t.Fatalf("%q has no placeholder %s", words, pair[0])
			}
			words[i] = pair[1]
		}
		return strings.Join(words, " ")
	}
	o.t.Fatalf("quorate %s is not recommended:\n%s", prefix, o.advice)
	return ""
}
