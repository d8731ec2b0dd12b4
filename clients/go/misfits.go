package willow

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"sync"
)

// notes has what a client has said about its queries.
type notes struct {
	mutex sync.Mutex
	said  map[string]bool
}

// isNew notes a text, and reports whether it was never said. A program that writes values into its queries gets only the
// first notes.
func (n *notes) isNew(text string) bool {
	n.mutex.Lock()
	defer n.mutex.Unlock()
	if n.said[text] || len(n.said) >= maxTexts {
		return false
	}
	if n.said == nil {
		n.said = map[string]bool{}
	}
	n.said[text] = true
	return true
}

// warnOfMisfits logs once what may be wrong with a query that finds nothing.
func (c *core) warnOfMisfits(what string, unknownKeys []string, otherValues KV) {
	for _, misfit := range misfits(unknownKeys, otherValues) {
		if text := "willow: " + what + ": " + misfit; c.notes.isNew(text) {
			c.log.Warn(text)
		}
	}
}

// misfits says what is misspelt: a key, or a value that has another type elsewhere.
func misfits(unknownKeys []string, otherValues KV) []string {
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
