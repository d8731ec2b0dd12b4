package willow

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"time"
)

// readAgain is how long the client uses a token before it reads its file again.
const readAgain = time.Second

// authorization is the header with a token.
type authorization struct {
	source func() (string, error)
	// Whether the token may change.
	isFile bool

	mutex sync.Mutex
	last  string
	made  time.Time
}

func readFile(path string) func() (string, error) {
	return func() (string, error) {
		text, err := os.ReadFile(path)
		return string(text), err
	}
}

func newAuthorization(source func() (string, error), isFile bool) (*authorization, error) {
	header, err := headerFrom(source)
	return &authorization{source: source, isFile: isFile, last: header, made: time.Now()}, err
}

// header returns the header for the next call.
func (a *authorization) header() string {
	a.mutex.Lock()
	defer a.mutex.Unlock()
	if a.isFile && time.Since(a.made) >= readAgain {
		a.made = time.Now()
		// If this fails, another process may be replacing the file.
		if header, err := headerFrom(a.source); err == nil {
			a.last = header
		}
	}
	return a.last
}

// headerFrom makes the header. Its errors never contain the token.
func headerFrom(source func() (string, error)) (string, error) {
	text, err := source()
	if err != nil {
		return "", fmt.Errorf("the token: %w", err)
	}
	// Editors on Windows begin files with this mark.
	text = strings.TrimSpace(strings.TrimPrefix(text, "\ufeff"))
	isInvisible := func(char rune) bool { return char <= ' ' || char > '~' }
	if text == "" || strings.ContainsFunc(text, isInvisible) {
		return "", errors.New("the token is not valid: it must be one word of visible ASCII characters")
	}
	return "Bearer " + text, nil
}
