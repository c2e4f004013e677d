package chaos

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
)

// Numbers of times that a backup's reader pauses, in a short run and in one of full length.
const shortBackupPauses, fullBackupPauses = 2, 10

// slowBackup takes a backup, and calls advance while its reader pauses. Only processes have a reader to pause.
func (r *run) slowBackup(ctx context.Context, advance func()) (string, error) {
	advance()
	path, err := r.target.Backup(ctx)
	if err != nil || r.processes == nil {
		return path, err
	}
	r.progress.Printf("taking a slow backup under step load")
	if r.cfg.fullLength() {
		return path, r.processes.repeatBackup(ctx, path, fullBackupPauses, advance)
	}
	return path, r.processes.repeatBackup(ctx, path, shortBackupPauses, advance)
}

// repeatBackup replaces a backup by one that it reads from a pipe. The first one's size spaces the pauses evenly.
func (p *processes) repeatBackup(ctx context.Context, path string, pauses int64, during func()) error {
	first, err := os.Stat(path)
	if err != nil {
		return err
	}
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	var stderr bytes.Buffer
	cmd := p.newCommand(ctx, append([]string{"backup", "-", "--patience", recoveryWait.String()}, p.apiFlags(p.token)...))
	cmd.Stdout = &pausingWriter{out: f, every: first.Size() / (pauses + 1), left: pauses, pause: during}
	cmd.Stderr = &stderr
	if err := errors.Join(cmd.Run(), f.Close()); err != nil {
		return fmt.Errorf("quorate backup: %w: %s", err, bytes.TrimSpace(stderr.Bytes()))
	}
	return nil
}

// pausingWriter calls pause after every so many bytes, a limited number of times.
type pausingWriter struct {
	out                  io.Writer
	every, left, written int64
	pause                func()
}

func (w *pausingWriter) Write(b []byte) (int, error) {
	if w.left > 0 && w.written >= w.every {
		w.left--
		w.written -= w.every
		w.pause()
	}
	w.written += int64(len(b))
	return w.out.Write(b)
}
