package bundle

import (
	"cmp"
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"runtime"
	"strings"
	"sync"

	"github.com/weirbuild/weir/internal/tree"
)

// Creating a small file takes much longer than reading it from a bundle. So one goroutine reads the
// bundle in order and collects small files in batches, and other goroutines write the batches.

// These limits bound the memory and the open directories that batches need.
const (
	maxRunningBatches = 8
	maxBatchFiles     = 64
	maxBatchBytes     = 256 << 10 // a batch is full at this size, and takes no larger file
	maxBatchDepth     = 32        // directories above a file, which its batch keeps open
)

// bufferedFile is a file whose content is in memory.
type bufferedFile struct {
	name    string
	entry   *Entry
	content []byte
}

func (f bufferedFile) copyContent(to io.Writer) error {
	_, err := to.Write(f.content)
	return err
}

// runningBatch is a batch that a goroutine writes. Its other fields are valid once writing has ended.
type runningBatch struct {
	writing sync.WaitGroup
	result  Unpacked
	taken   []bufferedFile // not written, because a file with the name exists and needs a backup
	err     error
}

// batchWriter writes files for an unpacker in the background. It reports results and errors in the
// order of the bundle. The caller must call flush, also after an error.
type batchWriter struct {
	unpacker  *unpacker
	next      []bufferedFile // the batch that is being collected
	nextBytes int
	running   []*runningBatch // oldest first
	err       error           // of the first batch that has failed
}

// canWrite reports whether a file may go into a batch. KeepLocal calls Skip before each file is put
// in place, and Skip is not safe for concurrent use.
func (w *batchWriter) canWrite(name string, e *Entry) bool {
	return !w.unpacker.options.KeepLocal && e.Size <= maxBatchBytes && strings.Count(name, "/") <= maxBatchDepth
}

// addFile queues a file. Its error is about an earlier file.
func (w *batchWriter) addFile(ctx context.Context, f bufferedFile) error {
	w.next = append(w.next, f)
	w.nextBytes += len(f.content)
	if len(w.next) >= maxBatchFiles || w.nextBytes >= maxBatchBytes {
		w.startBatch(ctx)
	}
	return w.err
}

// flush returns when all queued files are written, or when one has failed and no goroutine is left.
func (w *batchWriter) flush(ctx context.Context) error {
	w.startBatch(ctx)
	for len(w.running) > 0 {
		w.awaitOldestBatch(ctx)
	}
	return w.err
}

func (w *batchWriter) startBatch(ctx context.Context) {
	files := w.next
	w.next = nil
	w.nextBytes = 0
	if len(w.running) >= min(runtime.GOMAXPROCS(0), maxRunningBatches) {
		w.awaitOldestBatch(ctx)
	}
	if len(files) == 0 || w.err != nil {
		return
	}
	// Each batch has its own cursor, temporary name and result, so batches share nothing that changes.
	root := w.unpacker.root
	own := &unpacker{root: root, cursor: newCursor(root), options: w.unpacker.options, tempName: tree.NewTempName()}
	batch := &runningBatch{}
	batch.writing.Go(func() {
		defer own.cursor.close()
		if own.options.MakeBackupDir != nil {
			batch.taken, batch.err = own.writeNewFiles(ctx, files)
		} else {
			batch.err = own.writeBufferedFiles(ctx, files)
		}
		batch.result = own.result
	})
	w.running = append(w.running, batch)
}

func (w *batchWriter) awaitOldestBatch(ctx context.Context) {
	batch := w.running[0]
	w.running = w.running[1:]
	batch.writing.Wait()
	total := &w.unpacker.result
	total.Files += batch.result.Files
	total.Notes = append(total.Notes, batch.result.Notes...)
	if w.err == nil {
		// Backups are not safe for concurrent use, so this goroutine replaces the existing files.
		w.err = cmp.Or(w.unpacker.writeBufferedFiles(ctx, batch.taken), batch.err)
	}
}

func (u *unpacker) writeBufferedFiles(ctx context.Context, files []bufferedFile) error {
	for _, f := range files {
		if err := ctx.Err(); err != nil {
			return err
		}
		if err := u.writeFile(ctx, f.name, f.entry, f.copyContent); err != nil {
			return err
		}
	}
	return nil
}

// writeNewFiles writes the files whose names are free, and returns the others.
func (u *unpacker) writeNewFiles(ctx context.Context, files []bufferedFile) (taken []bufferedFile, err error) {
	for _, f := range files {
		if err := ctx.Err(); err != nil {
			return taken, err
		}
		isWritten, err := u.writeIfNameIsFree(f)
		if err != nil {
			return taken, describeError("unpack", f.name, err)
		}
		if isWritten {
			u.result.Files++
		} else {
			taken = append(taken, f)
		}
	}
	return taken, nil
}

func (u *unpacker) writeIfNameIsFree(f bufferedFile) (isWritten bool, err error) {
	dir, base, err := u.cursor.enterParent(f.name)
	if err != nil || !isNameFree(dir, base) {
		return false, err
	}
	err = u.createFile(dir, u.tempName, f.entry, f.copyContent)
	if err == nil && isNameFree(dir, base) { // Look again, since the user may have saved a file meanwhile.
		err = dir.Rename(u.tempName, base)
		isWritten = err == nil
	}
	if !isWritten {
		_ = dir.Remove(u.tempName)
	}
	return isWritten, err
}

func isNameFree(dir *os.Root, base string) bool {
	_, err := dir.Lstat(base)
	return errors.Is(err, fs.ErrNotExist)
}
