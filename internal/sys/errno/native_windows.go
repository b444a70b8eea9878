package errno

import (
	"syscall"

	"golang.org/x/sys/windows"
)

// native returns the Win32 and Winsock codes that mean what the POSIX code means.
func native(code syscall.Errno) []syscall.Errno { return equivalents[code] }

var equivalents = map[syscall.Errno][]syscall.Errno{
	syscall.EACCES:        {windows.ERROR_ACCESS_DENIED, windows.WSAEACCES},
	syscall.EADDRINUSE:    {windows.WSAEADDRINUSE},
	syscall.EADDRNOTAVAIL: {windows.WSAEADDRNOTAVAIL},
	syscall.EAGAIN:        {windows.ERROR_SHARING_VIOLATION, windows.ERROR_LOCK_VIOLATION, windows.WSAEWOULDBLOCK},
	syscall.ECONNREFUSED:  {windows.WSAECONNREFUSED, windows.ERROR_CONNECTION_REFUSED},
	syscall.ECONNRESET:    {windows.WSAECONNRESET},
	syscall.EHOSTUNREACH:  {windows.WSAEHOSTUNREACH, windows.ERROR_HOST_UNREACHABLE},
	syscall.EINVAL:        {windows.ERROR_INVALID_PARAMETER, windows.WSAEINVAL},
	syscall.EIO:           {windows.ERROR_CRC, windows.ERROR_IO_DEVICE, windows.ERROR_READ_FAULT, windows.ERROR_WRITE_FAULT, windows.ERROR_SECTOR_NOT_FOUND},
	syscall.EMFILE:        {windows.ERROR_TOO_MANY_OPEN_FILES, windows.WSAEMFILE},
	syscall.ENETUNREACH:   {windows.WSAENETUNREACH, windows.ERROR_NETWORK_UNREACHABLE},
	syscall.ENFILE:        {windows.ERROR_NO_SYSTEM_RESOURCES},
	syscall.ENODEV:        {windows.ERROR_NOT_READY, windows.ERROR_DEV_NOT_EXIST, windows.ERROR_DEVICE_NOT_CONNECTED},
	syscall.ENOLCK:        {windows.ERROR_SHARING_BUFFER_EXCEEDED, windows.ERROR_LOCK_FAILED},
	syscall.ENOMEM:        {windows.ERROR_NOT_ENOUGH_MEMORY, windows.ERROR_OUTOFMEMORY, windows.ERROR_COMMITMENT_LIMIT},
	syscall.ENOSPC:        {windows.ERROR_DISK_FULL, windows.ERROR_HANDLE_DISK_FULL},
	syscall.ENOTCONN:      {windows.ERROR_UNEXP_NET_ERR, windows.ERROR_BAD_NETPATH, windows.WSAENOTCONN},
	syscall.EPERM:         {windows.ERROR_PRIVILEGE_NOT_HELD},
	syscall.EPIPE:         {windows.WSAECONNABORTED},
	syscall.EROFS:         {windows.ERROR_WRITE_PROTECT},
	syscall.ESTALE:        {windows.ERROR_NETNAME_DELETED},
	syscall.ETIMEDOUT:     {windows.ERROR_SEM_TIMEOUT, windows.WSAETIMEDOUT},
}
