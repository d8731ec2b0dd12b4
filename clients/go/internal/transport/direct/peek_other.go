//go:build !unix

package direct

import "net"

// Without a non-blocking read, only the reading goroutine of an http.Transport notices that an idle connection was closed.
const canPeek = false

func isQuiet(net.Conn) bool { return false }
