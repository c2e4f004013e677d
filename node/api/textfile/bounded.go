package textfile

import (
	"bytes"
	"fmt"
	"io"
	"os"

	"github.com/quorate/quorate/node/api/text"
)

// MaxBytes is the size limit of a file that is read whole. It fits the largest task in UTF-16.
const MaxBytes = 32 << 20

// ReadAll returns the text of r as [Read] does. It stops with an error after [MaxBytes].
func ReadAll(r io.Reader) ([]byte, error) {
	b, err := readBounded(r)
	if err != nil {
		return nil, err
	}
	return Read(b)
}

// ReadFile is [ReadAll] for a file. Errors name the file.
func ReadFile(name string) ([]byte, error) { return readFile(name, ReadAll) }

// ReadRaw is [ReadFile] without decoding, for a file that is edited in place or compared.
func ReadRaw(name string) ([]byte, error) { return readFile(name, readBounded) }

func readFile(name string, read func(io.Reader) ([]byte, error)) ([]byte, error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	b, err := read(f)
	if err != nil {
		return nil, fmt.Errorf("%s %w", name, err)
	}
	return b, nil
}

func readBounded(r io.Reader) ([]byte, error) {
	b, err := io.ReadAll(io.LimitReader(r, MaxBytes+1))
	switch {
	case err != nil:
		return nil, fmt.Errorf("cannot be read: %w", err)
	case len(b) > MaxBytes:
		return nil, fmt.Errorf("exceeds the size limit of %d bytes", MaxBytes)
	}
	return b, nil
}

// JSON checks that decoded text is one JSON value, at most [text.MaxDepth] deep, and returns it
// without surrounding white space. An error names the line.
func JSON(b []byte) ([]byte, error) {
	if f := text.JSON(b); f != nil {
		return nil, Locate(b, f, 1, 1)
	}
	return bytes.TrimSpace(b), nil
}
