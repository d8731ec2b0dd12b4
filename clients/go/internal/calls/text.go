package calls

import (
	"os"
	"os/user"
	"strconv"
	"strings"
	"sync"
)

// MaxText is how many bytes of a reason, a progress report or an owner the server keeps.
const MaxText = 256

// Truncate returns as much of a text as the server accepts.
func Truncate(text string) string {
	text = strings.ToValidUTF8(text, "�")
	if len(text) <= MaxText {
		return text
	}
	return strings.ToValidUTF8(text[:MaxText-len("…")], "") + "…"
}

// ProcessName names this process for people, such as ann@build-7:4711. Unknown parts are "?".
var ProcessName = sync.OnceValue(func() string {
	who, host := "?", "?"
	if current, err := user.Current(); err == nil && current.Username != "" {
		who = current.Username
	}
	if name, err := os.Hostname(); err == nil && name != "" {
		host = name
	}
	return Truncate(who + "@" + host + ":" + strconv.Itoa(os.Getpid()))
})
