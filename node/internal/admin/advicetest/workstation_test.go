//go:build e2e

package advicetest_test

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

const codingAgentCase = "coding agent"

var workstationCases = []adviceCase{
	{"hook manager", single, lefthook},
	{codingAgentCase, secure, codingAgent},
}

func (o *operator) read(name string) string {
	return string(must(os.ReadFile(filepath.Join(o.shell.dir, name)))(o.t))
}

// awaitAdvice runs the doctor until a check's lines have a text, or no longer have it.
func (o *operator) awaitAdvice(check, text string, want bool) {
	o.t.Helper()
	o.Eventually(fmt.Sprintf("%q in the check %q to be %t", text, check, want), func() error {
		if strings.Contains(o.doctor(check).text, text) != want {
			return fmt.Errorf("got %q", o.advice)
		}
		return nil
	})
}

func lefthook(o *operator) {
	o.run("git init")
	o.run("quorate hook install-git")
	o.write(".git/hooks/pre-commit", "#!/bin/sh\n[ \"$LEFTHOOK\" = 0 ] || lefthook run pre-commit\n")
	o.doctor("git hook").shows("lefthook-local.yml")
	o.follow("hook commit")
	o.write("lefthook-local.yml", "pre-commit:\n  jobs:\n    - run: "+strings.Split(o.advice, "`")[1]+"\n")
	o.awaitAdvice("git hook", "warn", false)
}

// mockSystemctl hides the host's service manager. The mock starts the command in the file "service".
func (o *operator) mockSystemctl() (stop func()) {
	for _, name := range []string{"systemctl", "launchctl"} {
		o.write(name, "#!/bin/sh\ncase \"$*\" in *enable*|load*) sh ./service >service.log 2>&1 & printf $! >service.pid; esac\n")
	}
	return func() {
		path := filepath.Join(o.shell.dir, "service.pid")
		text, _ := os.ReadFile(path) // it is missing unless the service runs
		if pid, err := strconv.Atoi(string(text)); err == nil {
			o.ok(nil, os.Remove(path))
			o.ok(nil, must(os.FindProcess(pid))(o.t).Kill())
		}
	}
}

func codingAgent(o *operator) {
	const check, settings, unreachable = "coding agents", ".claude/settings.json", "cannot reach its model"
	o.run("quorate status --json").shows(o.shell.tcpAddr)
	stopService := o.mockSystemctl()
	defer stopService()
	o.run("quorate connect claude-code --yes")
	o.write(settings, strings.Replace(o.read(settings), `"PostToolUse"`, `"Other"`, 1))
	o.doctor(check).shows("has no hook")
	o.confirm("connect")
	o.awaitAdvice(check, "has no hook", false)

	free := must(net.Listen("tcp", "127.0.0.1:0"))(o.t)
	o.ok(nil, free.Close())
	provider, _ := o.Mock(nil)
	o.write("secret", "a-secret-of-the-provider")
	o.run("quorate credential put anthropic --origin " + provider + " --header 'Key: @-' --allow 'POST /**' < secret")
	o.write("service", "exec quorate local --login claude-code --listen "+free.Addr().String())
	o.run("quorate connect claude-code --yes --through-proxy --local " + free.Addr().String())
	byHand := func() {
		o.write("service", "exec "+o.command("local"))
		o.run("./systemctl enable")
	}
	for _, cure := range []func(){byHand, func() { o.confirm("connect") }} {
		stopService()
		o.awaitAdvice(check, unreachable, true)
		cure()
		o.awaitAdvice(check, unreachable, false)
	}
}
