package main

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"log"
	"net"
	"strconv"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// A floor node does only the I/O that a replicated queue cannot avoid. Node 0 orders all tasks and results, and sends
// them to the others. Each node fsyncs them in groups. It then acknowledges those of its own clients, and gives their
// tasks to its own agents. No node waits for another's fsync, so the rate is an upper bound.

const (
	floorNodes    = 3
	floorLogBytes = 64 << 20 // the log is preallocated and overwritten in a circle
	floorQueue    = 4096     // frames; more than the load generator keeps open
)

// Kinds of frames.
const (
	floorHello  = iota // an agent is idle
	floorTask          // from a submitter, or to an agent
	floorResult        // from an agent, which gets it back as the acknowledgement
	floorAck           // to a submitter
)

// floorFrame holds a kind (1 byte), the client's node (1) and connection (2), the body's length (4), and the body.
type floorFrame []byte

const (
	floorHeaderBytes = 8
	floorNoNode      = 0xff // the frame comes directly from a client
)

func newFloorFrame(kind byte, body []byte) floorFrame {
	f := append(make([]byte, 0, floorHeaderBytes+len(body)), kind, floorNoNode, 0, 0)
	return append(binary.BigEndian.AppendUint32(f, uint32(len(body))), body...)
}

func readFloorFrame(r *bufio.Reader) (floorFrame, error) {
	header, err := r.Peek(floorHeaderBytes)
	if err != nil {
		return nil, err
	}
	f := make(floorFrame, floorHeaderBytes+binary.BigEndian.Uint32(header[4:]))
	_, err = io.ReadFull(r, f)
	return f, err
}

func (f floorFrame) kind() byte     { return f[0] }
func (f floorFrame) node() byte     { return f[1] }
func (f floorFrame) client() uint16 { return binary.BigEndian.Uint16(f[2:]) }
func (f floorFrame) body() []byte   { return f[floorHeaderBytes:] }

func (f floorFrame) setOrigin(node byte, client uint16) {
	f[1] = node
	binary.BigEndian.PutUint16(f[2:], client)
}

// floorServer is one node. Its goroutines end with the process.
type floorServer struct {
	id      byte
	peers   []chan<- floorFrame // the followers, or the leader
	disk    chan<- floorFrame
	tasks   chan floorFrame
	idle    chan net.Conn
	clients sync.Map // net.Conn by number
	file    vfs.File
	offset  int64
}

// floorNode runs a node. args holds its number, the path of its log, and the addresses of all nodes.
func floorNode(args []string) error {
	exitOnEOF()
	if len(args) != 2+floorNodes {
		return errors.New("want a node's number, a file and three addresses")
	}
	id, err := strconv.Atoi(args[0])
	if err != nil {
		return err
	}
	addrs := args[2:]
	s := &floorServer{id: byte(id), tasks: make(chan floorFrame, floorQueue), idle: make(chan net.Conn, floorQueue)}
	if err := s.createLog(args[1]); err != nil {
		return err
	}
	listener, err := net.Listen("tcp", addrs[id])
	if err != nil {
		return err
	}
	peers := addrs[:1]
	if id == 0 {
		peers = addrs[1:]
	}
	for _, addr := range peers {
		c, err := dialFloor(context.Background(), addr)
		if err != nil {
			return err
		}
		s.peers = append(s.peers, inBatches(func(joined []byte, _ []floorFrame) error {
			_, err := c.conn.Write(joined)
			return err
		}))
	}
	s.disk = inBatches(s.commit)
	go s.dispatch()
	for number := uint16(0); ; number++ {
		c, err := listener.Accept()
		if err != nil {
			return err
		}
		s.clients.Store(number, c)
		go s.serve(c, number)
	}
}

func (s *floorServer) createLog(path string) (err error) {
	s.file, err = vfs.Default.Create(path, vfs.WriteCategoryUnspecified) // has fdatasync where the system does
	if err != nil {
		return err
	}
	_, err = s.file.Write(make([]byte, floorLogBytes))
	return errors.Join(err, s.file.Sync())
}

// inBatches returns a queue. Each call of flush receives all frames that are waiting in it.
func inBatches(flush func(joined []byte, frames []floorFrame) error) chan<- floorFrame {
	queue := make(chan floorFrame, floorQueue)
	go func() {
		var joined []byte
		var frames []floorFrame
		for first := range queue {
			frames = append(frames[:0], first)
			for range len(queue) {
				frames = append(frames, <-queue)
			}
			joined = joined[:0]
			for _, f := range frames {
				joined = append(joined, f...)
			}
			if err := flush(joined, frames); err != nil {
				log.Fatal(err)
			}
		}
	}()
	return queue
}

// serve reads from a client or a peer until it disconnects.
func (s *floorServer) serve(c net.Conn, number uint16) {
	r := bufio.NewReaderSize(c, 64<<10)
	for {
		f, err := readFloorFrame(r)
		if err != nil {
			return
		}
		fromClient := f.node() == floorNoNode
		if fromClient {
			f.setOrigin(s.id, number)
		}
		if fromClient && f.kind() != floorTask {
			s.idle <- c
		}
		if f.kind() == floorHello {
			continue
		}
		if s.id == 0 || fromClient {
			for _, peer := range s.peers {
				peer <- f
			}
		}
		if s.id == 0 || !fromClient {
			s.disk <- f
		}
	}
}

// commit makes frames durable, and acknowledges those of this node's clients.
func (s *floorServer) commit(joined []byte, frames []floorFrame) error {
	if s.offset+int64(len(joined)) > floorLogBytes {
		s.offset = 0
	}
	n, err := s.file.WriteAt(joined, s.offset)
	if err := errors.Join(err, s.file.SyncData()); err != nil {
		return err
	}
	s.offset += int64(n)
	for _, f := range frames {
		if f.node() != s.id {
			continue
		}
		reply := f
		if f.kind() == floorTask {
			reply = newFloorFrame(floorAck, nil)
			s.tasks <- f
		}
		c, _ := s.clients.Load(f.client())
		_, _ = c.(net.Conn).Write(reply) // the load generator reports a lost task
	}
	return nil
}

func (s *floorServer) dispatch() {
	for task := range s.tasks {
		_, _ = (<-s.idle).Write(task) // the load generator reports a lost task
	}
}
