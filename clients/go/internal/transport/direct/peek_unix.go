//go:build unix

package direct

import (
	"net"
	"syscall"
)

const canPeek = true

// isQuiet reports whether an idle connection is open and has nothing to read, such as a 408 from a proxy. It never blocks. If
// it returns false, it may have consumed a byte.
func isQuiet(socket net.Conn) (quiet bool) {
	raw, err := socket.(syscall.Conn).SyscallConn()
	if err != nil {
		return false
	}
	err = raw.Control(func(fd uintptr) {
		var buffer [1]byte
		_, err := syscall.Read(int(fd), buffer[:])
		quiet = err == syscall.EAGAIN
	})
	return quiet && err == nil
}
