package connect

import (
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"github.com/quorate/quorate/cmd/quorate/internal/coding/worktree"
	"io"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/display"
	"github.com/quorate/quorate/cmd/quorate/internal/logins"
)

// service is a per-user background service, managed by systemd or launchd.
type service struct {
	unit    string   // path of the unit file
	data    string   // the node's data directory
	command []string // command line to run
	text    string   // contents of the unit file

	// Commands of the service manager.
	probe, enable, disable []string
	logs                   string
}

// serviceMark identifies installed unit files, so it must not change.
const serviceMark = "Made by `quorate connect`; `quorate disconnect` takes it away."

// personalNodeAddr returns HOST:PORT if addrs is a single plain HTTP loopback address, so that a
// single-user node could be started there. Otherwise it returns "".
func personalNodeAddr(addrs []string) string {
	if len(addrs) != 1 {
		return ""
	}
	u, err := url.Parse(addrs[0])
	if err != nil || u.Scheme != "http" || u.Port() == "" || !logins.IsLoopback(u.Hostname()) {
		return ""
	}
	return u.Host
}

// newService returns the service that runs a single-user node with the given API address.
func newService(home, api string) (*service, error) {
	config, err := os.UserConfigDir()
	if err != nil {
		return nil, err
	}
	s := &service{data: filepath.Join(home, ".local", "share", "quorate")}
	if dir := os.Getenv("XDG_DATA_HOME"); filepath.IsAbs(dir) {
		s.data = filepath.Join(dir, "quorate")
	}
	if runtime.GOOS == "darwin" {
		s.data = filepath.Join(config, "quorate", "node")
	}
	command := []string{"start", "--data-dir", s.data, "--bootstrap-expect", "1", "--preset", "edge"}
	if api != "127.0.0.1:7700" {
		command = append(command, "--api", api)
	}
	return s, s.configure(home, config, "quorate", command)
}

// configure configures s to run a quorate command as the named service. On an unsupported operating
// system it sets only s.command.
func (s *service) configure(home, config, name string, command []string) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	if found, err := exec.LookPath("quorate"); err == nil && program() == "quorate" { // a symlink in PATH survives upgrades
		if self, err = filepath.Abs(found); err != nil {
			return err
		}
	}
	s.command = append([]string{self}, command...)
	switch runtime.GOOS {
	case "linux":
		s.unit, s.text = filepath.Join(config, "systemd", "user", name+".service"), systemdUnit(s.command)
		s.probe, s.logs = []string{"systemctl", "--user", "show-environment"}, "journalctl --user -u "+name
		s.enable = []string{"systemctl", "--user", "enable", "--now", name + ".service"}
		s.disable = []string{"systemctl", "--user", "disable", "--now", name + ".service"}
	case "darwin":
		s.unit, s.text = filepath.Join(home, "Library", "LaunchAgents", name+".plist"), launchdAgent(name, s.command)
		s.probe, s.logs = []string{"launchctl", "list"}, "launchctl list "+name
		s.enable = []string{"launchctl", "load", "-w", s.unit}
		s.disable = []string{"launchctl", "unload", "-w", s.unit}
	}
	return nil
}

func systemdUnit(command []string) string {
	var words []string
	for _, w := range command {
		if strings.ContainsAny(w, " \t\"'\\;") {
			w = strconv.Quote(w)
		}
		words = append(words, strings.NewReplacer("%", "%%", "$", "$$").Replace(w))
	}
	return "# " + serviceMark + "\n[Unit]\nDescription=Quorate, for the coding agents of one user\n\n[Service]\nExecStart=" + strings.Join(words, " ") +
		"\nRestart=on-failure\nRestartSec=5\n\n[Install]\nWantedBy=default.target\n"
}

func launchdAgent(name string, command []string) string {
	var words strings.Builder
	for _, w := range command {
		words.WriteString("\t\t<string>")
		_ = xml.EscapeText(&words, []byte(w)) // writing to a Builder cannot fail
		words.WriteString("</string>\n")
	}
	return xml.Header + "<!-- " + serviceMark + " -->\n<plist version=\"1.0\">\n<dict>\n\t<key>Label</key>\n\t<string>" + name + "</string>\n\t<key>ProgramArguments</key>\n\t<array>\n" +
		words.String() + "\t</array>\n\t<key>RunAtLoad</key>\n\t<true/>\n\t<key>KeepAlive</key>\n\t<dict>\n\t\t<key>SuccessfulExit</key>\n\t\t<false/>\n\t</dict>\n</dict>\n</plist>\n"
}

// shellCommand returns the command quoted for a shell.
func (s *service) shellCommand() string {
	words := slices.Clone(s.command)
	for i, w := range words {
		if strings.ContainsAny(w, " \t\"'\\;$&|<>()*?#~`") {
			words[i] = "'" + strings.ReplaceAll(w, "'", `'\''`) + "'"
		}
	}
	return strings.Join(words, " ")
}

func (s *service) show(out io.Writer) {
	display.Say(out, "No cluster found. Quorate can run a personal cluster as a background service that restarts after a reboot:\n  %s\n", s.unit)
	display.Say(out, "    + %s\n", s.shellCommand())
}

// run executes a service manager command.
func run(ctx context.Context, args []string) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	out, err := exec.CommandContext(ctx, args[0], args[1:]...).CombinedOutput()
	if err != nil {
		return fmt.Errorf("%s: %w: %s", strings.Join(args, " "), err, strings.TrimSpace(string(out)))
	}
	return nil
}

// reachable checks that a service manager is available. If not, its error explains how to proceed manually.
func (s *service) reachable(ctx context.Context) error {
	err := errors.New("no supported service manager")
	if s.unit != "" {
		err = run(ctx, s.probe)
	}
	if err != nil {
		err = fmt.Errorf("cannot run a user service: %w\n  Start the cluster in another terminal, then run connect again:\n    %s", err, s.shellCommand())
	}
	return err
}

// installed reports whether the unit file exists and was created by quorate connect.
func (s *service) installed() bool {
	b, err := os.ReadFile(s.unit)
	return err == nil && strings.Contains(string(b), serviceMark)
}

// start installs, enables and starts the service.
func (s *service) start(ctx context.Context, home string) error {
	if _, err := os.Stat(s.unit); err == nil && !s.installed() {
		return fmt.Errorf("%s exists but was not created by quorate connect; start that service manually", s.unit)
	}
	if err := writable(home, "", s.unit); err != nil {
		return err
	}
	if err := logins.ReplaceFile(worktree.Resolve("", s.unit), []byte(s.text), 0o644, 0o755); err != nil {
		return err
	}
	return run(ctx, s.enable)
}

// stop stops the service and deletes its unit file. It keeps the data directory.
func (s *service) stop(ctx context.Context) error {
	if err := run(ctx, s.disable); err != nil {
		return err
	}
	return os.Remove(s.unit)
}

// stopPersonalCluster stops the cluster that quorate connect started, once no agent needs it.
func (o *Options) stopPersonalCluster(ctx context.Context, home string) error {
	s, err := newService(home, "")
	if err != nil || !s.installed() || !o.DryRun && len(logins.Agents()) > 0 {
		return err
	}
	if !o.DryRun {
		if err := s.stop(ctx); err != nil {
			return err
		}
	}
	return display.Say(o.Out, "%s  removed; the cluster is stopped and its data remains in %s\n", s.unit, s.data)
}
