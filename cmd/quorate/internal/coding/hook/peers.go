package hook

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/coding/worktree"
	"github.com/quorate/quorate/cmd/quorate/internal/ctxtime"
	"github.com/quorate/quorate/cmd/quorate/internal/logins"
)

// A peer is another session of the same user on this host. A session reads its peers' state files to learn
// whether they are alive or idle, and makes the cluster requests that a dead or idle peer cannot make.

// readPeer returns a session's last saved state without locking it, or nil if there is none.
func readPeer(id string) *session {
	dir, err := sessionsDir()
	if err != nil || filepath.Base(id) != id {
		return nil
	}
	for range 3 { // a read that overlaps a write can return invalid JSON
		b, err := os.ReadFile(filepath.Join(dir, id+".json"))
		if err != nil {
			break
		}
		if p := (&session{id: id}); json.Unmarshal(b, p) == nil {
			return p
		}
	}
	return nil
}

// peers returns the last saved state of all other sessions.
func (s *session) peers() (list []*session) {
	for _, f := range sessionFiles() {
		if s.file != nil && f == s.file.Name() {
			continue
		}
		if p := readPeer(strings.TrimSuffix(filepath.Base(f), ".json")); p != nil {
			list = append(list, p)
		}
	}
	return list
}

// abandoned reports whether p is dead, or is a conversation that the user has left for s.
func (s *session) abandoned(p *session) bool {
	return p != nil && (p.dead() || s.replaces(&p.presence))
}

// active reports whether p may still be at work. A session whose process is unknown is active for as long as its
// files stay reserved.
func (s *session) active(p *session) bool {
	return !s.abandoned(p) && (len(p.Terminals) > 0 || time.Since(p.Seen) < fileReservationTTL)
}

func (s *session) worksIn(repository string) bool {
	for _, t := range s.Trees {
		if t.Repository == repository {
			return true
		}
	}
	return false
}

// lockWithin returns a function that locks a file unless ctx ends first. Two sessions can wait for each other.
func lockWithin(ctx context.Context) func(*os.File) error {
	return func(f *os.File) error {
		for !tryLockFile(f) {
			if !ctxtime.Sleep(ctx, 5*time.Millisecond) {
				return ctx.Err()
			}
		}
		return nil
	}
}

// asPeer locks a peer's state and calls do with it. The peer uses its own login, because an agent's token cannot
// release the reservations of another vendor's agent. A peer that has ended in the meantime is skipped.
func (s *session) asPeer(ctx context.Context, saved *session, do func(p *session) error) error {
	login := logins.OfAgent(saved.Program)
	if login == nil {
		return fmt.Errorf("%s is not connected", saved.id)
	}
	wait, cancel := context.WithTimeout(ctx, s.timeout/3)
	defer cancel()
	p := &session{id: saved.id, title: saved.Program, fleet: fleetOf(login), timeout: s.timeout, saveBy: s.saveBy}
	if err := p.load(0, lockWithin(wait)); errors.Is(err, os.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	defer p.close()
	p.sharesPrompts = p.SharedPrompts && !login.PrivatePrompts
	var err error
	if p.cl, err = clusterClient(login, login.Login, time.Second); err != nil {
		return err
	}
	defer p.cl.Close()
	return do(p)
}

// endAbandoned saves the uncommitted files of an abandoned peer and ends its session. If the files cannot be
// saved, they stay reserved.
func (s *session) endAbandoned(ctx context.Context, saved *session) error {
	return s.asPeer(ctx, saved, func(p *session) error {
		if !s.abandoned(p) { // it was resumed
			return nil
		}
		if err := s.saveSnapshots(ctx, append(p.editedRoots(), worktree.Root(p.Dir)), "left by "+p.id, slices.Collect(maps.Keys(p.Work))); err != nil {
			return err
		}
		p.successor = s
		return p.end(ctx)
	})
}

// maxSwept limits the dead sessions that one session start ends.
const maxSwept = 4

// sweep ends dead peers, so that their agents, tasks and reservations disappear from the cluster.
func (s *session) sweep(ctx context.Context, peers []*session) {
	ctx, cancel := context.WithTimeout(ctx, s.timeout/3) // the briefing needs the remaining time
	defer cancel()
	dead := slices.DeleteFunc(slices.Clone(peers), func(p *session) bool { return p.Managed || !p.dead() })
	slices.SortFunc(dead, func(a, b *session) int { return b.Seen.Compare(a.Seen) })
	for _, p := range dead[:min(len(dead), maxSwept)] {
		_ = s.endAbandoned(ctx, p) // on failure, the first conflict with it tries again
	}
}
