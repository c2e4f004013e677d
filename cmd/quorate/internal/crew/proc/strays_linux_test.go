package proc

import (
	"bufio"
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"
)

// leftovers prints the IDs of three processes that hold stdout: one in the group, one in another
// session, and its child without an environment.
const leftovers = `sleep 1000 & a=$!
mkfifo ready
setsid sh -c 'env -i sleep 1000 & echo $$ $! >ready; wait' &
echo $a $(cat ready)
`

func needSetsid(t *testing.T) {
	t.Helper()
	if _, err := exec.LookPath("setsid"); err != nil {
		t.Skip("needs setsid") // from util-linux
	}
}

func alive(pid string) bool {
	stat, err := os.ReadFile("/proc/" + pid + "/stat")
	return err == nil && !bytes.Contains(stat, []byte(") Z ")) && !bytes.Contains(stat, []byte(") X "))
}

func awaitExit(t *testing.T, pids string) {
	t.Helper()
	if len(strings.Fields(pids)) != 3 {
		t.Fatalf("process IDs = %q, want three", pids)
	}
	deadline := time.Now().Add(time.Minute)
	for pid := range strings.FieldsSeq(pids) {
		for alive(pid) {
			if time.Now().After(deadline) {
				t.Fatalf("process %s of %s is still running", pid, pids)
			}
			time.Sleep(5 * time.Millisecond) // only a parent can wait for a process
		}
	}
}

func TestLeftoversDieWithTheCommand(t *testing.T) {
	needSetsid(t)
	var out bytes.Buffer
	if err := Run(t.Context(), Spec{Args: Shell(leftovers), Dir: t.TempDir(), Stdout: &out}); err != nil {
		t.Fatal(err)
	}
	awaitExit(t, out.String())
}

func TestEscapedProcessDoesNotHoldRun(t *testing.T) {
	needSetsid(t)
	var out bytes.Buffer
	script := `mkfifo ready; env -i setsid sh -c 'echo $$ >ready; exec sleep 1000' & cat ready`
	if err := Run(t.Context(), Spec{Args: Shell(script), Dir: t.TempDir(), Stdout: &out}); err != nil {
		t.Fatal(err)
	}
	pid, err := strconv.Atoi(strings.TrimSpace(out.String()))
	if err != nil {
		t.Fatalf("the output was lost: %v", err)
	}
	_ = syscall.Kill(pid, syscall.SIGKILL)
}

func TestEverythingDiesWithTheRunner(t *testing.T) {
	needSetsid(t)
	if dir := os.Getenv("PROC_TEST_RUNNER"); dir != "" {
		t.Fatal(Run(t.Context(), Spec{Args: Shell(leftovers + "wait"), Dir: dir, Stdout: os.Stdout}))
	}
	runner := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
	runner.Env = append(os.Environ(), "PROC_TEST_RUNNER="+t.TempDir())
	out, err := runner.StdoutPipe()
	if err == nil {
		err = runner.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	pids, _ := bufio.NewReader(out).ReadString('\n')
	_ = runner.Process.Kill()
	_ = runner.Wait()
	awaitExit(t, pids)
}

func TestKillStraysSparesOtherDirectories(t *testing.T) {
	needSetsid(t)
	root := t.TempDir()
	start := func(name string) string {
		dir := filepath.Join(root, name)
		if err := os.MkdirAll(dir, 0o700); err != nil {
			t.Fatal(err)
		}
		c, err := Open(t.Context(), Spec{Args: Shell(leftovers + "wait"), Dir: dir})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = c.Close() })
		pids, _ := bufio.NewReader(c).ReadString('\n')
		return pids
	}
	doomed, spared := start("slot1/sub"), start("slot10")
	if err := KillStrays(filepath.Join(root, "slot1")); err != nil {
		t.Fatal(err)
	}
	awaitExit(t, doomed)
	for pid := range strings.FieldsSeq(spared) {
		if !alive(pid) {
			t.Errorf("process %s of another directory was killed", pid)
		}
	}
}
