// Command readings is an unattended device that stores a sensor's readings, and uploads one task a minute to a hub.
//
//	sensor | readings -dir data -link shop-7.link    # on the device
//	readings -hub -dir batches                       # at the hub
//
// The sensor writes one JSON value a line, and gets one line in response:
//
//   - "ok": The reading is on disk, and reaches the hub once.
//   - "refused": The reading is not stored, and never arrives. The sensor may send it again.
//   - "unknown", or no response: The reading arrives whole and once, or never. Sending it again can deliver it twice,
//     so a sensor that does so must number its readings.
//
// A reading is first appended to a file (spool.go). Each minute's file becomes one task of the embedded node, and is
// then deleted (upload.go). The node keeps the task until its link has the hub's result (device.go, hub.go).
package main

import (
	"bufio"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"log/slog"
	"os"
	"os/signal"
	"path/filepath"
	"runtime/debug"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate/quorate/node/client"
)

func main() {
	dir := flag.String("dir", "data", "directory for the device's data, or for the batches at the hub")
	linkFile := flag.String("link", "site.link", "the file that \"quorate site add\" wrote")
	every := flag.Duration("every", time.Minute, "time between uploads")
	hub := flag.Bool("hub", false, "receive batches from the cluster at QUORATE_API")
	flag.Parse()
	if *every <= 0 {
		log.Fatalf("-every is %v; it must be positive", *every)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()

	var err error
	if *hub {
		err = runHub(ctx, *dir)
	} else {
		err = runDevice(ctx, *dir, *linkFile, *every)
	}
	if err != nil && ctx.Err() == nil {
		log.Fatal(err) // the service manager starts the program again
	}
}

func runHub(ctx context.Context, dir string) error {
	cfg, err := client.Connection{}.Config() // from the QUORATE_* variables or a saved login
	if err != nil {
		return err
	}
	c, err := client.New(cfg)
	if err != nil {
		return err
	}
	defer c.Close()
	if err := makeDir(vfs.Default, dir); err != nil {
		return err
	}
	return c.Work(ctx, hubManifest, storeBatch(vfs.Default, dir, os.Stdout))
}

func runDevice(ctx context.Context, dir, linkFile string, every time.Duration) error {
	cfg := nodeConfig(filepath.Join(dir, "node"))
	cfg.Logger = slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn}))
	debug.SetMemoryLimit(cfg.SoftMemoryLimit()) // a node changes no setting of its process

	if err := makeDir(vfs.Default, dir); err != nil {
		return err
	}
	s, err := openSpool(vfs.Default, filepath.Join(dir, "spool"))
	if err != nil {
		return err
	}
	defer s.close()
	go func() { // ends with the input or the process, because a read of standard input cannot be cancelled
		if err := serveSensor(s, os.Stdin, os.Stdout); err != nil {
			log.Fatal(err)
		}
	}()
	d := device{config: cfg, spool: s, linkFile: linkFile, every: every}
	return d.run(ctx)
}

// serveSensor responds to each line of in. A last line without a newline may be incomplete, and is ignored.
func serveSensor(s *spool, in io.Reader, out io.Writer) error {
	lines := bufio.NewReaderSize(in, 2*maxReadingBytes)
	for {
		line, err := lines.ReadSlice('\n')
		for errors.Is(err, bufio.ErrBufferFull) {
			line = nil // too long, and therefore refused
			_, err = lines.ReadSlice('\n')
		}
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		response := "ok"
		if err := s.accept(line[:max(len(line)-1, 0)]); err != nil {
			response = err.Error()
		}
		if _, err := fmt.Fprintln(out, response); err != nil {
			return err
		}
	}
}
