package main

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"testing"
)

var quiet = slog.New(slog.DiscardHandler)

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// reading returns reading number n. It has 128 bytes, most of which are random and compress badly.
func reading(n int) []byte {
	random := rand.New(rand.NewPCG(uint64(n), 0))
	noise := make([]byte, 96)
	for i := range noise {
		noise[i] = byte(random.Uint32())
	}
	text := fmt.Appendf(nil, `{"n":%d,"v":"`, n)
	text = base64.StdEncoding.AppendEncode(text, noise)
	return append(text[:126], `"}`...)
}

// numbersIn returns the numbers of a batch's readings, or an error if a reading has changed.
func numbersIn(input []byte) (numbers []int, err error) {
	var readings []struct {
		N int
		V string
	}
	if err := json.Unmarshal(input, &readings); err != nil {
		return nil, err
	}
	for _, r := range readings {
		if got := fmt.Sprintf(`{"n":%d,"v":"%s"}`, r.N, r.V); got != string(reading(r.N)) {
			return nil, fmt.Errorf("got the reading %s, want %s", got, reading(r.N))
		}
		numbers = append(numbers, r.N)
	}
	return numbers, nil
}

// background runs fn until the returned function is called or the test ends. That function returns fn's error.
func background(t testing.TB, fn func(context.Context) error) (stop func() error) {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	var err error
	go func() {
		defer close(done)
		err = fn(ctx)
	}()
	stop = func() error {
		cancel()
		<-done
		return err
	}
	t.Cleanup(func() { _ = stop() })
	return stop
}
