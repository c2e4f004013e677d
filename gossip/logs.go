package gossip

import (
	"context"
	"log/slog"
	"strconv"
	"strings"
	"sync"
	"time"
)

// layer is the Agent OSI layer reported in this package's errors and logs.
const layer = "L3"

const (
	logInterval = 10 * time.Second // minimum interval between similar warnings
	logKeyLen   = 48               // warnings are similar if this many leading bytes match; addresses come last
	logEntries  = 64               // number of warnings tracked
)

// logs converts memberlist's log lines to slog records. Errors become rate-limited warnings,
// because memberlist repeats them and recovers on its own. All other lines are logged at debug
// level.
type logs struct {
	to *slog.Logger
	mu struct {
		sync.Mutex
		last map[string]time.Time
	}
}

// Write implements io.Writer for a log.Logger without flags. Each call carries one line.
func (l *logs) Write(line []byte) (int, error) {
	level, text := slog.LevelDebug, strings.TrimSpace(string(line))
	if rest, ok := strings.CutPrefix(text, "[ERR] "); ok && !strings.Contains(rest, strconv.Quote(keysLabel)) { // see KeysAt
		level, text = slog.LevelWarn, rest
	} else if _, rest, ok := strings.Cut(text, "] "); ok && text[0] == '[' {
		text = rest
	}
	text = strings.TrimPrefix(text, "memberlist: ")
	if level > slog.LevelDebug && !l.allow(text) {
		return len(line), nil
	}
	l.to.Log(context.Background(), level, "gossip: "+text, "layer", layer)
	return len(line), nil
}

// allow reports whether the rate limit permits logging the warning.
func (l *logs) allow(text string) bool {
	key := text[:min(len(text), logKeyLen)]
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	if last, ok := l.mu.last[key]; ok && now.Sub(last) < logInterval {
		return false
	}
	if l.mu.last == nil || len(l.mu.last) >= logEntries {
		l.mu.last = map[string]time.Time{}
	}
	l.mu.last[key] = now
	return true
}

// warn logs a rate-limited warning.
func (l *logs) warn(text string, attrs ...any) {
	if l.allow(text) {
		l.to.Warn(text, append([]any{"layer", layer}, attrs...)...)
	}
}
