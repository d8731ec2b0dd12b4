package transport

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"time"
)

// TokenRefresh is how long the client uses a token before it reads its file again.
const TokenRefresh = time.Second

// A Token makes the header Authorization.
type Token struct {
	source func() (string, error)
	// Whether the token may change.
	isFile bool

	mutex  sync.Mutex
	last   string
	readAt time.Time
}

// NewToken returns a token that never changes.
func NewToken(text string) (*Token, error) {
	return newToken(func() (string, error) { return text, nil }, false)
}

// NewFileToken returns a token that follows the changes of a file.
func NewFileToken(path string) (*Token, error) {
	return newToken(func() (string, error) {
		text, err := os.ReadFile(path)
		return string(text), err
	}, true)
}

func newToken(source func() (string, error), isFile bool) (*Token, error) {
	header, err := headerFrom(source)
	return &Token{source: source, isFile: isFile, last: header, readAt: time.Now()}, err
}

// Header returns the header for the next call.
func (t *Token) Header() string {
	t.mutex.Lock()
	defer t.mutex.Unlock()
	if t.isFile && time.Since(t.readAt) >= TokenRefresh {
		t.readAt = time.Now()
		// If this fails, another process may be replacing the file.
		if header, err := headerFrom(t.source); err == nil {
			t.last = header
		}
	}
	return t.last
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
