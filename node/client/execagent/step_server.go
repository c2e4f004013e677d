package execagent

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

// Commands reach their task's steps through a socket of the agent, so they need no address and no
// token. One connection serves one step: stepBegin, stepReply, and unless that has the step, stepEnd
// and stepReply again.
const (
	stepSocketEnv = "QUORATE_STEP_SOCKET" // SECRET:ADDRESS; the secret selects one run of a command
	stepParentEnv = "QUORATE_STEP_PARENT" // the step whose command is running

	maxBeginBytes = 16 << 10
	beginTimeout  = time.Minute // so that a silent connection does not stay
	acceptPause   = 50 * time.Millisecond
)

type stepBegin struct {
	Secret, Parent, Name string
	Command              string // a digest of the command line
}

// stepEnd has neither a value nor an error if the command has failed.
type stepEnd struct {
	Value       json.RawMessage `json:",omitempty"`
	Error       string
	TookSeconds float64
	Notify      bool // the caller understands stepReply.Waiting
}

type stepReply struct {
	Name  string     // the full name
	Step  *api.Step  // if it has finished
	Error *api.Error // from the cluster
	Wrong string     // a mistake in the script, which another attempt would repeat
	Fault string     // any other failure

	Waiting *api.Error `json:",omitempty"` // why the step cannot be saved yet; another reply follows
}

// stepServer is the socket of one agent.
type stepServer struct {
	listener net.Listener
	dir      string // of the socket, if it is a file
	serving  sync.WaitGroup
	scripts  sync.Map // *script by secret
	closing  context.Context
	close    context.CancelFunc
}

func listenForSteps() (s *stepServer, err error) {
	s = &stepServer{}
	address := "@quorate-steps-" + rand.Text() // an abstract socket leaves nothing behind after a kill
	if runtime.GOOS != "linux" {
		if s.dir, err = os.MkdirTemp("", "quorate-"); err != nil {
			return nil, err
		}
		address = filepath.Join(s.dir, "steps")
	}
	if s.listener, err = net.Listen("unix", address); err != nil {
		return nil, errors.Join(err, os.RemoveAll(s.dir))
	}
	s.closing, s.close = context.WithCancel(context.Background())
	s.serving.Go(s.accept)
	return s, nil
}

func (s *stepServer) stop() {
	s.close()
	_ = s.listener.Close() // it is not used again
	s.serving.Wait()
	_ = os.RemoveAll(s.dir) // at worst, an empty directory stays
}

// admit returns the value of stepSocketEnv for one run of the command, and a function that revokes it.
// The tokens in environ are masked in saved steps.
func (s *stepServer) admit(c *client.Client, agent string, l *api.Lease, environ ...string) (variable string, revoke func()) {
	if s == nil {
		return "", func() {}
	}
	secret := rand.Text()
	ctx, cancel := context.WithCancel(s.closing) // not the handler's, so that a step is saved during a stop
	s.scripts.Store(secret, &script{ctx: ctx, client: c, agent: agent, task: l.TaskID, epoch: l.Epoch, secrets: newSecrets(c, environ)})
	return secret + ":" + s.listener.Addr().String(), func() {
		s.scripts.Delete(secret)
		cancel()
	}
}

func (s *stepServer) accept() {
	for s.closing.Err() == nil {
		if conn, err := s.listener.Accept(); err == nil {
			s.serving.Go(func() { s.serve(conn) })
		} else if !errors.Is(err, net.ErrClosed) {
			time.Sleep(acceptPause) // back off after a temporary error, such as a lack of file descriptors
		}
	}
}

// serve ignores write errors: the process at the other end has died, and nothing depends on it.
func (s *stepServer) serve(conn net.Conn) {
	defer conn.Close()
	defer context.AfterFunc(s.closing, func() { conn.Close() })()
	limited := &io.LimitedReader{R: conn, N: maxBeginBytes}
	in, out := json.NewDecoder(limited), json.NewEncoder(conn)
	var begin stepBegin
	if conn.SetReadDeadline(time.Now().Add(beginTimeout)) != nil || in.Decode(&begin) != nil || conn.SetReadDeadline(time.Time{}) != nil {
		return
	}
	found, ok := s.scripts.Load(begin.Secret)
	if !ok {
		_ = out.Encode(stepReply{Fault: "the task's command has already exited"})
		return
	}
	sc := found.(*script)
	defer context.AfterFunc(sc.ctx, func() { conn.Close() })()
	reply := sc.begin(begin)
	if _ = out.Encode(reply); reply != (stepReply{Name: reply.Name}) {
		return
	}
	var end stepEnd
	if limited.N = api.MaxStepValueBytes + maxBeginBytes; in.Decode(&end) != nil {
		end = stepEnd{}
	}
	notify := end.Notify
	_ = out.Encode(sc.end(begin, reply.Name, end, func(e *api.Error) {
		if notify {
			notify = false
			_ = out.Encode(stepReply{Name: reply.Name, Waiting: e})
		}
	}))
}

func failureReply(err error) stepReply {
	if e, ok := errors.AsType[*api.Error](err); ok {
		return stepReply{Error: e}
	}
	return stepReply{Fault: fmt.Sprint(err)}
}
