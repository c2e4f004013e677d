package workload

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"syscall"
	"time"
)

// script is the shell script that the `agent run` workers execute. It calls the mock target through named
// pipes, so it needs no HTTP client and works with `agent run` from any release.
const script = `set -e
mkfifo "$0.$$"
exec 3<>"$0.$$"
echo "$$ $QUORATE_IDEMPOTENCY_KEY $QUORATE_AGENT_ID $QUORATE_TASK_ID $QUORATE_EPOCH" >>"$0"
read -r status result <&3
[ "$status" != kill ] || kill -9 $$
echo "$result"
exit "$status"`

const commandPoll = 50 * time.Millisecond

func (w *Workload) startCommands() error {
	path := filepath.Join(w.cfg.Dir, "calls")
	if err := mkfifo(path); err != nil {
		return fmt.Errorf("create %s: %w", path, err)
	}
	calls, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	w.workers.run(func(ctx context.Context) {
		defer calls.Close()
		// Unblock the reader by writing a line: on some systems, closing a named pipe does not interrupt a read.
		defer context.AfterFunc(ctx, func() { fmt.Fprintln(calls) })()
		for lines := bufio.NewScanner(calls); lines.Scan() && ctx.Err() == nil; {
			var pid int
			var a attempt
			_, err := fmt.Sscan(lines.Text(), &pid, &a.Key, &a.Agent, &a.TaskID, &a.Epoch)
			if !w.failed(ctx, "read a command's environment", err) {
				w.workers.run(func(ctx context.Context) { w.serveCommand(ctx, fmt.Sprint(path, ".", pid), pid, a) })
			}
		}
	})
	for id, pool := range map[string]string{"exec-1": poolExec, "exec-2": poolExec, poolExecCut: poolExecCut} {
		err := w.cfg.Spawn(id, w.agentToken, "agent", "run", "--id", id, "--can", action+":"+pool, "--max", strconv.Itoa(workerSlots), "--", "sh", "-c", script, path)
		if err != nil {
			return err
		}
	}
	return nil
}

// serveCommand performs an attempt on behalf of a worker's script, and stops if the script's process exits.
func (w *Workload) serveCommand(ctx context.Context, pipe string, pid int, a attempt) {
	defer os.Remove(pipe)
	reply, err := os.OpenFile(pipe, os.O_WRONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return // no reader: the command was stopped
	}
	defer reply.Close()
	alive := newGroup(ctx)
	defer alive.stop()
	alive.run(func(ctx context.Context) {
		for Sleep(ctx, commandPoll) {
			if !isRunning(pid) {
				alive.cancel()
			}
		}
	})
	switch result, err := w.call(alive.ctx, a); {
	case err == nil:
		fmt.Fprintln(reply, 0, string(result))
	case modeOf(a.Key) == modeNever:
		fmt.Fprintln(reply, "kill")
	default:
		fmt.Fprintln(reply, 1)
	}
}
