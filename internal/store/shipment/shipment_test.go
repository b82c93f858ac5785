package shipment_test

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/internal/engine/logfiles"
	"github.com/seglog/seglog/internal/engine/reading"
	"github.com/seglog/seglog/internal/engine/segmentset"
	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/store/backup"
	"github.com/seglog/seglog/internal/store/shipment"
	"github.com/seglog/seglog/internal/store/tier"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/segment"
)

var errDisk = errors.New("the disk is failing")

// log implements shipment.Log, and partition implements shipment.Partition.
type log struct {
	files   *logfiles.Dir
	state   shipment.State
	frozen  bool
	synced  int64
	shipped int64
	ordered int64 // writes to other logs depend on the records below it
	leftOut error
	lacking error
	refusal error
}

func (l *log) Files() *logfiles.Dir                          { return l.files }
func (l *log) View() *reading.View                           { return l.state.View }
func (l *log) Traits() shipment.Traits                       { return shipment.Traits{} }
func (l *log) IsClosed() bool                                { return l.state.Closed }
func (l *log) IsSuperseded() bool                            { return false }
func (l *log) HasFailed() bool                               { return false }
func (l *log) KnownGaps(end int64) int64                     { return end }
func (l *log) OpenRemote(*tier.List, *tier.Segment) vfs.File { return nil }
func (l *log) Observe()                                      {}
func (l *log) Freeze()                                       { l.frozen = true }
func (l *log) Thaw()                                         { l.frozen = false }
func (l *log) Synced() int64                                 { return l.synced }
func (l *log) SyncAll() error                                { return l.SyncTo(l.state.End) }
func (l *log) LeaveOut(cause error)                          { l.leftOut = cause }
func (l *log) Lacking(cause error)                           { l.lacking = cause }
func (l *log) IsAwaited(offset int64) bool                   { return min(l.ordered, offset) > l.shipped }
func (l *log) Refusal() error                                { return l.refusal }

func (l *log) Shipped(state backup.Log, _ *reading.View, _ bool) {
	l.shipped, l.leftOut, l.lacking = state.End, nil, nil
}

func (l *log) State() (shipment.State, error) {
	if !l.frozen {
		return shipment.State{}, errors.New("the log is not frozen")
	}
	return l.state, nil
}

func (l *log) SyncTo(offset int64) error {
	l.synced = offset
	return nil
}

type partition struct {
	topic    string
	log      *log
	phase    shipment.Phase
	setAside error
}

func (p *partition) Name() (string, int32)                         { return p.topic, 0 }
func (p *partition) Folder() string                                { return p.topic + "-0" }
func (p *partition) TopicID() [16]byte                             { return [16]byte{} }
func (p *partition) Phase() shipment.Phase                         { return p.phase }
func (p *partition) Log() shipment.Log                             { return p.log }
func (p *partition) SetAside() error                               { return p.setAside }
func (p *partition) Open() error                                   { return p.setAside }
func (p *partition) TryOpen()                                      {}
func (p *partition) Refuse(_ shipment.Log, r *backup.RefusedError) { p.log.refusal = r }

// damage closes the log, which then cannot be opened.
func (p *partition) damage() { p.log.state.Closed, p.setAside = true, errDisk }

// dir implements shipment.Dir. Its partitions are in the order of the fields.
type dir struct {
	offsets, transactions, orders, payments *partition

	path    string
	changes int64
	changed bool // each call of Changes has a new result
}

func newDir(t *testing.T) *dir {
	d := &dir{path: t.TempDir()}
	create := func(topic string) *partition {
		path := filepath.Join(d.path, topic+"-0")
		require.NoError(t, os.Mkdir(path, 0o755))
		s, err := segment.Create(path, 0, segment.Options{FS: vfs.OS})
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, s.Retire()) })
		view := &reading.View{Set: segmentset.New([]*segment.Segment{s})}
		return &partition{topic: topic, log: &log{files: logfiles.New(vfs.OS, path, false), state: shipment.State{View: view}}}
	}
	d.offsets, d.transactions = create(brokermeta.OffsetsTopic), create(brokermeta.TransactionsTopic)
	d.orders, d.payments = create("orders"), create("payments")
	return d
}

func (d *dir) Partitions() []shipment.Partition {
	return []shipment.Partition{d.offsets, d.transactions, d.orders, d.payments}
}

func (d *dir) Changes() int64 {
	if d.changed {
		d.changes++
	}
	return d.changes
}

func (d *dir) OpenEach(parts []shipment.Partition, open func(shipment.Partition) error) (err error) {
	for _, p := range parts {
		err = errors.Join(err, open(p))
	}
	return err
}

func (d *dir) DescribeAbsent(*backup.Capture, bool)                         {}
func (d *dir) RecordShipped(map[string]bool, func(shipment.Partition) bool) {}

func (d *dir) source(mode backup.Mode, sync bool) *shipment.DirSource {
	return shipment.NewDirSource(d, shipment.DirConfig{FS: vfs.OS, Path: d.path, Mode: mode, Sync: sync, Threads: 1, Logger: slog.New(slog.DiscardHandler)})
}

func (d *dir) appendToAll() {
	for _, p := range d.Partitions() {
		p.(*partition).log.state.End++
	}
}

func ship(t *testing.T, s backup.Live, full bool) backup.Capture {
	m, err := s.Capture(full)
	require.NoError(t, err)
	if m.Shipped != nil {
		m.Shipped()
	}
	return m
}

func logsOf(m backup.Capture) (paths []string) {
	for _, folder := range m.Folders {
		if folder.Log != nil {
			paths = append(paths, folder.Path)
		}
	}
	return paths
}

const offsets, transactions, orders, payments = "__consumer_offsets-0", "__transaction_state-0", "orders-0", "payments-0"

func TestWhatAShipmentTakes(t *testing.T) {
	for _, tt := range []struct {
		name           string
		change         func(*dir)
		taken, leftOut []string
	}{
		{"nothing has changed", func(*dir) {}, nil, nil},
		{"one log has grown", func(d *dir) { d.orders.log.state.End++ }, []string{orders}, nil},
		{"all have grown", (*dir).appendToAll, []string{offsets, transactions, orders, payments}, nil},
		{"one is being created", func(d *dir) {
			d.appendToAll()
			d.orders.phase = shipment.Absent
		}, []string{offsets, transactions, payments}, nil},
		{"one is closed for its deletion", func(d *dir) {
			d.orders.phase, d.orders.log.state.Closed = shipment.Deleting, true
		}, []string{orders}, nil},
		{"one does not open", func(d *dir) {
			d.appendToAll()
			d.orders.damage()
		}, []string{offsets, transactions, payments}, []string{orders}},
		{"the store has refused one", func(d *dir) {
			d.appendToAll()
			d.orders.log.refusal = errDisk
		}, []string{offsets, transactions, payments}, []string{orders}},
		{"a commit depends on its unshipped records", func(d *dir) {
			d.appendToAll()
			d.orders.damage()
			d.orders.log.ordered = 1
		}, []string{payments}, []string{offsets, transactions, orders}},
		{"and records of transactions depend on the transaction log", func(d *dir) {
			d.appendToAll()
			d.orders.damage()
			d.orders.log.ordered, d.transactions.log.ordered = 1, 1
			d.payments.log.state.Transactional = true
		}, nil, []string{offsets, transactions, orders, payments}},
		{"other records do not", func(d *dir) {
			d.appendToAll()
			d.orders.damage()
			d.orders.log.ordered, d.transactions.log.ordered = 1, 1
		}, []string{payments}, []string{offsets, transactions, orders}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			d := newDir(t)
			s := d.source(backup.Continuous, false)
			require.Len(t, logsOf(ship(t, s, true)), 4)
			tt.change(d)

			m := ship(t, s, false)

			require.Equal(t, tt.taken, logsOf(m))
			require.Equal(t, tt.leftOut, m.LeftOut)
			if tt.leftOut != nil {
				require.ErrorIs(t, s.Skipped(), errDisk)
				require.ErrorIs(t, d.orders.log.leftOut, errDisk)
				require.NoError(t, d.offsets.log.leftOut, "a log that is held back goes on as in an outage")
				require.Equal(t, slices.Contains(tt.leftOut, offsets), d.offsets.log.lacking != nil)
			} else {
				require.NoError(t, s.Skipped())
			}
		})
	}
}

func TestWhenACaptureFails(t *testing.T) {
	for _, tt := range []struct {
		name   string
		mode   backup.Mode
		change func(*dir)
		want   error
	}{
		{"a one-time backup needs every partition", backup.OnceOpen, func(d *dir) { d.orders.damage() }, errDisk},
		{"a partition was created meanwhile", backup.Continuous, func(d *dir) { d.changed = true }, backup.ErrChanged},
		{"a log was closed meanwhile", backup.Continuous, func(d *dir) { d.orders.log.state.Closed = true }, backup.ErrChanged},
	} {
		d := newDir(t)
		tt.change(d)
		_, err := d.source(tt.mode, false).Capture(true)
		require.ErrorIs(t, err, tt.want, tt.name)
		require.False(t, d.payments.log.frozen, tt.name)
	}
}

func TestUnreadableFilesAreTriedThreeTimes(t *testing.T) {
	d := newDir(t)
	s := d.source(backup.Continuous, true)
	ship(t, s, true)
	d.appendToAll()
	for range 3 {
		m, err := s.Capture(false)
		require.NoError(t, err)
		require.Contains(t, logsOf(m), orders)
		require.True(t, m.Unreadable(orders, errDisk))
	}
	require.Equal(t, []string{offsets, transactions, payments}, logsOf(ship(t, s, false)))
	require.Zero(t, d.orders.log.shipped)

	require.Equal(t, []string{orders}, logsOf(ship(t, s, false)), "the next shipment tries again")
	require.EqualValues(t, 1, d.orders.log.shipped)
	require.NoError(t, s.Skipped())
}

func TestACopyThatMayLackAcknowledgedWritesResetsTransactions(t *testing.T) {
	for _, sync := range []bool{false, true} {
		top := ship(t, newDir(t).source(backup.Continuous, sync), true).Folders[0]
		marked := slices.ContainsFunc(top.Files, func(f backup.Source) bool { return f.Name == layout.RewoundName })
		require.Equal(t, !sync, marked, "Sync is "+strconv.FormatBool(sync))
	}
}

func TestWhatIsSyncedBeforeACaptureOfOneLog(t *testing.T) {
	l := newDir(t).orders.log
	l.state.End, l.state.SyncFirst = 10, 4
	background := shipment.NewLogSource(l, nil)
	require.EqualValues(t, 6, ship(t, background, true).Folders[0].Log.Unsynced)
	require.EqualValues(t, 10, l.shipped)
	require.Empty(t, ship(t, background, false).Folders)

	l.state.End = 12
	ship(t, shipment.NewLogBackup(l, func() error { return nil }), true)
	require.EqualValues(t, 12, l.synced)
	require.EqualValues(t, 10, l.shipped, "a backup goes to another store")
}
