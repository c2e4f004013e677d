//go:build e2e && unix

package install

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// runMaintainerScript runs a script of the Debian package with root as its file system, and with commands that
// only log their calls. It returns the arguments of the calls that start or stop services.
func runMaintainerScript(t *testing.T, root, active, name string, args ...string) []string {
	t.Helper()
	script, err := os.ReadFile(filepath.Join("..", "..", "..", "package", "debian", name))
	if err != nil {
		t.Fatal(err)
	}
	rooted := strings.NewReplacer(" /etc/", " "+root+"/etc/", " /run/", " "+root+"/run/", " /usr/", " "+root+"/usr/", " /var/", " "+root+"/var/")
	files := map[string]string{
		name:                           rooted.Replace(string(script)),
		"run/systemd/system/.keep":     "",
		"usr/share/debconf/confmodule": "db_input() { :; }; db_go() { :; }; db_get() { RET=false; }; db_purge() { :; }\n",
		"bin/getent":                   "#!/bin/sh\n",
		"bin/dpkg-statoverride":        "#!/bin/sh\n",
		"bin/deb-systemd-invoke":       "#!/bin/sh\necho \"$*\" >&2\n",
		"bin/systemctl": `#!/bin/sh
case $2 in
  daemon-reload) ;;
  is-active) case " $ACTIVE " in *" $3 "*) ;; *) exit 3 ;; esac ;;
  *) echo "systemctl $*" >&2 ;;
esac
`,
	}
	for path, content := range files {
		writeUnder(t, root, path, content)
	}
	cmd := exec.Command("/bin/sh", append([]string{filepath.Join(root, name)}, args...)...)
	cmd.Env = []string{"PATH=" + filepath.Join(root, "bin") + ":/usr/bin:/bin", "ACTIVE=" + active}
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s %v: %v\n%s", name, args, err, out)
	}
	return strings.FieldsFunc(string(out), func(r rune) bool { return r == '\n' })
}

func writeUnder(t *testing.T, root, path, content string) {
	t.Helper()
	path = filepath.Join(root, path)
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(content), 0o700); err != nil {
		t.Fatal(err)
	}
}

func TestDebianScriptsManageBothServices(t *testing.T) {
	const both = "quorate.service quorate-link.service"
	for _, c := range []struct {
		name, active, call string
		want               []string
	}{
		{"installation", "", "postinst configure", nil},
		{"upgrade of a node", "quorate.service", "postinst configure 0.2.0", []string{"restart quorate.service"}},
		{"upgrade of a site", both, "postinst configure 0.2.0", []string{"restart quorate.service", "restart quorate-link.service"}},
		{"upgrade with a stopped node", "quorate-link.service", "postinst configure 0.2.0", []string{"restart quorate-link.service"}},
		{"before an upgrade", both, "prerm upgrade 0.3.0", nil},
		{"removal", both, "prerm remove", []string{"stop quorate-link.service quorate.service"}},
	} {
		call := strings.Fields(c.call)
		if got := runMaintainerScript(t, t.TempDir(), c.active, call[0], call[1:]...); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}

func TestDebianPurgeDisablesBothServices(t *testing.T) {
	const wants = "etc/systemd/system/multi-user.target.wants"
	root := t.TempDir()
	writeUnder(t, root, wants+"/quorate.service", "")
	writeUnder(t, root, wants+"/quorate-link.service", "")
	runMaintainerScript(t, root, "", "postrm", "purge")
	if left, err := os.ReadDir(filepath.Join(root, wants)); err != nil || len(left) > 0 {
		t.Errorf("enabled after a purge: %v, %v; want none", left, err)
	}
}
