package calls

import (
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strconv"
	"sync"
)

// maxQueries is how many queries a client remembers. Programs have few, unless they write values into them.
const maxQueries = 256

// A QueryCache has the queries that servers have parsed, by their text.
type QueryCache[Query any] struct {
	mutex  sync.Mutex
	parsed map[string]*Query
}

// Get returns nil if the text is unknown.
func (c *QueryCache[Query]) Get(text string) *Query {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	return c.parsed[text]
}

// Put adds a query. A full cache is emptied first.
func (c *QueryCache[Query]) Put(text string, query *Query) {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	if c.parsed == nil || len(c.parsed) >= maxQueries {
		c.parsed = map[string]*Query{}
	}
	c.parsed[text] = query
}

// QueryWarnings remembers what a client has logged about its queries.
type QueryWarnings struct {
	mutex  sync.Mutex
	logged map[string]bool
}

// Warn logs once what may be wrong with a query that finds nothing.
func (w *QueryWarnings) Warn(log *slog.Logger, what string, unknownKeys []string, otherValues map[string]any) {
	for _, mismatch := range mismatches(unknownKeys, otherValues) {
		if text := "willow: " + what + ": " + mismatch; w.isNew(text) {
			log.Warn(text)
		}
	}
}

// isNew records a text, and reports whether it was never logged. A program that writes values into its queries gets only the
// first warnings.
func (w *QueryWarnings) isNew(text string) bool {
	w.mutex.Lock()
	defer w.mutex.Unlock()
	if w.logged[text] || len(w.logged) >= maxQueries {
		return false
	}
	if w.logged == nil {
		w.logged = map[string]bool{}
	}
	w.logged[text] = true
	return true
}

// mismatches says what is misspelt: a key, or a value that has another type elsewhere.
func mismatches(unknownKeys []string, otherValues map[string]any) []string {
	var texts []string
	for _, key := range unknownKeys {
		texts = append(texts, "nothing has the key "+strconv.Quote(key))
	}
	for _, key := range slices.Sorted(maps.Keys(otherValues)) {
		text, isText := otherValues[key].(string)
		if !isText {
			text = fmt.Sprint(otherValues[key])
		}
		found, wanted := text, strconv.Quote(text)
		if isText {
			found, wanted = wanted, found
		}
		texts = append(texts, fmt.Sprintf("something has %s=%s, which is not the same value as %s=%s", key, found, key, wanted))
	}
	return texts
}
