package goldenfile

import (
	"bufio"
	"bytes"
	"encoding/hex"
	"errors"
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"
)

var Add = flag.Bool("golden", false, "add what is missing to testdata/*_v1.txt; what is there is never rewritten")

// Lines reads a golden file of "name hex" lines.
func Lines(t testing.TB, path string) (names []string, encoded map[string][]byte) {
	t.Helper()
	encoded = map[string][]byte{}
	f, err := os.Open(path)
	if errors.Is(err, os.ErrNotExist) && *Add {
		return nil, encoded
	}
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	sc := bufio.NewScanner(f)
	for sc.Scan() {
		name, h, _ := strings.Cut(sc.Text(), " ")
		b, err := hex.DecodeString(h)
		if err != nil {
			t.Fatal(err)
		}
		names, encoded[name] = append(names, name), b
	}
	return names, encoded
}

// Check compares the current encodings with the golden file.
func Check(t *testing.T, path string, now map[string][]byte, order []string, decode func(name string, b []byte) ([]byte, error)) {
	t.Helper()
	names, old := Lines(t, path)
	for _, n := range names {
		again, err := decode(n, old[n])
		if err != nil || !bytes.Equal(again, old[n]) {
			t.Errorf("%s: cannot decode the released encoding of %s: %v\nthen %x\nnow  %x", path, n, err, old[n], again)
		}
		if b, ok := now[n]; ok && !bytes.Equal(b, old[n]) {
			t.Errorf("%s: %s is encoded differently\nthen %x\nnow  %x", path, n, old[n], b)
		}
	}
	var add strings.Builder
	for _, n := range order {
		if _, ok := old[n]; !ok {
			fmt.Fprintf(&add, "%s %x\n", n, now[n])
		}
	}
	if add.Len() == 0 {
		return
	}
	if !*Add {
		t.Fatalf("%s lacks encodings; run with -golden to add:\n%s", path, add.String())
	}
	f, err := os.OpenFile(path, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o644)
	if err != nil {
		t.Fatal(err)
	}
	if _, err = f.WriteString(add.String()); err == nil {
		err = f.Close()
	}
	if err != nil {
		t.Fatal(err)
	}
}
