package workers

import (
	"encoding/json"
	"fmt"
)

const (
	// MaxStack is how many bytes of JSON a stack trace can have. It takes space from the results in the history.
	MaxStack = 4 << 10
	// MaxTraceback is the same for the traceback that stays with the item.
	MaxTraceback = 16 << 10
)

// StackOutput returns a stack trace as the output of a failed attempt.
func StackOutput(stack string) json.RawMessage {
	text, _ := json.Marshal(ElideMiddle(stack, MaxStack))
	return text
}

// ElideMiddle leaves out the middle of a stack trace that has more than so many bytes of JSON.
func ElideMiddle(stack string, maxBytes int) string {
	short, kept := stack, min(len(stack), maxBytes)/2
	for {
		// Every string can be encoded. Parts of a character are replaced.
		if text, _ := json.Marshal(short); len(text) <= maxBytes {
			return short
		}
		kept = kept * 9 / 10
		short = fmt.Sprintf("%s\n… %d bytes omitted …\n%s", stack[:kept], len(stack)-2*kept, stack[len(stack)-kept:])
	}
}
