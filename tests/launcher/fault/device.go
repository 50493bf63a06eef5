// The process that keeps a volume's blocks in memory, and serves them as a metered FUSE file.

package fault

import (
	"net"
	"net/rpc"
	"os"
	"runtime"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"oxetcd/tests/launcher/step"
)

const (
	deviceCommand = "serve-device"
	deviceBytes   = 8 << 30
)

type device struct {
	fuse.RawFileSystem
	meter  Meter
	blocks []byte
}

// Any program with this package can serve as the device.
func init() {
	if len(os.Args) == 3 && os.Args[1] == deviceCommand {
		serveDevice(os.Args[2])
		os.Exit(0)
	}
}

// serveDevice mounts the file, and then offers its Meter on a socket next to it.
func serveDevice(file string) {
	// Writes that sleep in the kernel must not keep others from being received.
	runtime.GOMAXPROCS(16)

	d := &device{RawFileSystem: fuse.NewDefaultRawFileSystem()}
	d.blocks = step.Must(unix.Mmap(-1, 0, deviceBytes, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANON|unix.MAP_NORESERVE))
	step.Check(os.WriteFile(file, nil, 0o600))
	server := step.Must(fuse.NewServer(d, file, &fuse.MountOptions{
		Name: "volume", DirectMountStrict: true, AllowOther: true, MaxWrite: 1 << 20,
		// These let the loop device submit its whole queue at once.
		MaxBackground: 1024, ExtraCapabilities: fuse.CAP_ASYNC_DIO,
	}))

	step.Check(rpc.Register(&d.meter))
	go rpc.Accept(step.Must(net.Listen("unix", file+".socket")))
	server.Serve()
}

func (d *device) GetAttr(_ <-chan struct{}, _ *fuse.GetAttrIn, out *fuse.AttrOut) fuse.Status {
	out.Attr = fuse.Attr{Ino: fuse.FUSE_ROOT_ID, Size: deviceBytes, Mode: fuse.S_IFREG | 0o600, Nlink: 1}
	out.SetTimeout(time.Hour)
	return fuse.OK
}

func (d *device) Open(_ <-chan struct{}, _ *fuse.OpenIn, out *fuse.OpenOut) fuse.Status {
	out.OpenFlags = fuse.FOPEN_DIRECT_IO | fuse.FOPEN_PARALLEL_DIRECT_WRITES
	return fuse.OK
}

func (d *device) Read(_ <-chan struct{}, in *fuse.ReadIn, _ []byte) (fuse.ReadResult, fuse.Status) {
	return fuse.ReadResultData(d.blocks[in.Offset:][:in.Size]), fuse.OK
}

func (d *device) Write(_ <-chan struct{}, in *fuse.WriteIn, data []byte) (uint32, fuse.Status) {
	due := d.meter.admit(time.Now(), len(data))
	written := copy(d.blocks[in.Offset:], data)
	sleepUntil(due)
	return uint32(written), fuse.OK
}
