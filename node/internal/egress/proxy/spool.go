package proxy

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate/quorate/node/internal/problem"
)

// Limits on the request bodies that a node holds, so that it can quote them before it sends them.
const (
	maxSpoolInMemory = 4 << 20  // one body; a larger one goes to a file
	maxSpoolsMemory  = 64 << 20 // all bodies above chunkBytes; further ones go to files
	maxSpoolsDisk    = 4 << 30
	spoolStep        = 8 << 20  // bytes written between checks of the free disk space
	spoolHeadroom    = 64 << 20 // free disk space that is left to the ledger
)

// spools holds the limits that a node's spools share.
type spools struct {
	fs           vfs.FS
	dir          string
	memory, disk atomic.Int64 // bytes still available
	files        atomic.Uint64
}

func (p *spools) init(fs vfs.FS, dir string, memoryBudget int64) {
	p.fs, p.dir = fs, dir
	p.disk.Store(maxSpoolsDisk)
	if p.memory.Store(maxSpoolsMemory); memoryBudget > 0 {
		p.memory.Store(min(maxSpoolsMemory, memoryBudget/16))
	}
}

// takeBytes subtracts n from available, unless that has less.
func takeBytes(available *atomic.Int64, n int64) bool {
	if available.Add(-n) < 0 {
		available.Add(n)
		return false
	}
	return true
}

// spool holds one request body, in memory or in a file. The file is encrypted with a key that only the spool
// has, and is unlinked at once, so no prompt stays on disk.
type spool struct {
	of     *spools
	size   int64
	data   []byte
	memory int64 // taken from of.memory
	disk   int64 // taken from of.disk

	key    cipher.Block
	name   string // of the file, if the system could not unlink it while it is open
	sealer cipher.Stream
	mu     sync.Mutex // guards file, which the transport may read after the call has ended
	file   vfs.File
}

// fill reads a body whose length is known or -1.
func (s *spool) fill(body io.Reader, length int64) error {
	if length > 0 && s.grow(length) {
		s.data, s.size = s.data[:length], length
		_, err := io.ReadFull(body, s.data)
		return err
	}
	_, err := io.Copy(s, body)
	return err
}

// grow makes room for size bytes in memory, if the limits allow it.
func (s *spool) grow(size int64) bool {
	if size <= int64(cap(s.data)) {
		return true
	}
	if size > maxSpoolInMemory {
		return false
	}
	if size = min(max(size, 2*int64(cap(s.data))), maxSpoolInMemory); size > chunkBytes {
		if !takeBytes(&s.of.memory, size-s.memory) {
			return false
		}
		s.memory = size
	}
	s.data = append(make([]byte, 0, size), s.data...)
	return true
}

// Write implements io.Writer for fill.
func (s *spool) Write(b []byte) (int, error) {
	if s.file == nil && s.grow(s.size+int64(len(b))) {
		s.data = append(s.data, b...)
		s.size += int64(len(b))
		return len(b), nil
	}
	err := s.create()
	if err == nil {
		err = s.writeFile(b)
	}
	if err != nil {
		return 0, problem.CallNotBuffered.Errorf("the node cannot hold the request while it determines its cost: %v", err)
	}
	return len(b), nil
}

// create moves the body to a file, unless it is in one.
func (s *spool) create() (err error) {
	if s.file != nil {
		return nil
	}
	var key [32]byte
	_, _ = rand.Read(key[:]) // never fails
	if s.key, err = aes.NewCipher(key[:]); err != nil {
		return err
	}
	name := s.of.fs.PathJoin(s.of.dir, fmt.Sprintf("request-%d.tmp", s.of.files.Add(1)))
	if s.file, err = s.of.fs.Create(name, vfs.WriteCategoryUnspecified); err != nil {
		s.file = nil
		return err
	}
	if s.of.fs.Remove(name) != nil {
		s.name = name
	}
	data := s.data
	s.of.memory.Add(s.memory)
	s.sealer, s.data, s.size, s.memory = s.keystream(), nil, 0, 0
	return s.writeFile(data)
}

// keystream can use a fixed IV, because each key encrypts one file.
func (s *spool) keystream() cipher.Stream { return cipher.NewCTR(s.key, make([]byte, aes.BlockSize)) }

func (s *spool) writeFile(b []byte) error {
	n := int64(len(b))
	if !takeBytes(&s.of.disk, n) {
		return fmt.Errorf("the requests in progress exceed %d bytes", int64(maxSpoolsDisk))
	}
	if s.disk += n; s.size == 0 || s.size/spoolStep != (s.size+n)/spoolStep {
		if u, err := s.of.fs.GetDiskUsage(s.of.dir); err == nil && u.AvailBytes < spoolHeadroom {
			return errors.New("the disk is almost full")
		}
	}
	s.size += n
	buf := bufferPool{}.Get()
	defer bufferPool{}.Put(buf)
	for ; len(b) > 0; b = b[min(len(b), len(buf)):] {
		part := buf[:min(len(b), len(buf))]
		s.sealer.XORKeyStream(part, b[:len(part)])
		if _, err := s.file.Write(part); err != nil {
			return err
		}
	}
	return nil
}

// reader returns a reader from the start of the body.
func (s *spool) reader() io.Reader {
	if s.key == nil {
		return bytes.NewReader(s.data) // net/http sends this type together with the headers
	}
	return cipher.StreamReader{S: s.keystream(), R: io.NewSectionReader(s, 0, s.size)}
}

// ReadAt implements io.ReaderAt for the encrypted file.
func (s *spool) ReadAt(p []byte, offset int64) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.file == nil {
		return 0, os.ErrClosed
	}
	return s.file.ReadAt(p, offset)
}

// close frees the spool. It does nothing for a nil spool.
func (s *spool) close() {
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.file != nil {
		_ = s.file.Close() // its content is no longer needed
		if s.file = nil; s.name != "" {
			_ = s.of.fs.Remove(s.name) // a later spool overwrites it
		}
	}
	s.of.memory.Add(s.memory)
	s.of.disk.Add(s.disk)
	s.memory, s.disk = 0, 0
}
