package web

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/weirbuild/weir/cli/internal/admin/poolreport"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/internal/text/duration"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

const defaultReportPeriod = "7d"

// reportData is a pool's report, with its charts and tables.
type reportData struct {
	poolreport.Report
	Periods                                                      []periodLink
	Charts                                                       []barChart
	ShareBars                                                    []shareBar
	ByClient, ByHour, ByTime, ByMemory, Flaky, ByCause, ByWorker reportTable
}

type periodLink struct {
	Text, Path string
	Current    bool
}

// reportTable is a table of a report with links. The template "report-table" draws it.
type reportTable struct {
	poolreport.Table
	Headings []reportCell
	Cells    [][]reportCell
}

type reportCell struct {
	Text, URL string
	IsText    bool // the cell holds text, not a number
}

func (s *Server) reportPage(r *http.Request, v *viewer) (*page, error) {
	pool := r.PathValue("pool")
	since := cmp.Or(r.FormValue("since"), defaultReportPeriod)
	age, offset, err := parseReportQuery(since, r.FormValue("utc-offset"))
	if err != nil {
		return nil, err
	}
	key := fmt.Sprintf("report %q %v %d", pool, age, offset)
	query := func(ctx context.Context, cl *client.Client, stale bool) (poolreport.Report, error) {
		return poolreport.Read(ctx, cl.Jobs(), &pb.ReportPoolRequest{
			Pool:             pool,
			MaxAgeMs:         age.Milliseconds(),
			UtcOffsetMinutes: offset,
			Stale:            stale,
		})
	}
	report, err := queryOrStale(r.Context(), v.connection, key, query)
	if err != nil {
		return nil, err
	}
	d := &reportData{Report: report, Charts: drawLoadCharts(report), ShareBars: drawShareBars(report)}
	d.addTables(s.root)
	for _, period := range [][2]string{{"1d", "Day"}, {defaultReportPeriod, "Week"}, {"30d", "Month"}} {
		query := url.Values{"since": {period[0]}, "utc-offset": {fmt.Sprint(offset)}}
		d.Periods = append(d.Periods, periodLink{period[1], pathTo("pool", pool, "report") + "?" + query.Encode(), period[0] == since})
	}
	command := ui.CommandLine([]string{"weir", "pool", "report", pool, "--since", since})
	return &page{view: "report", Title: "Report on pool " + pool, Command: command, Data: d}, nil
}

// parseReportQuery parses a report's period and time zone. live.js adds the reader's time zone to
// links to the report. Without it, this machine's zone is used.
func parseReportQuery(since, utcOffset string) (age time.Duration, offsetMinutes int32, _ error) {
	age, err := duration.Parse(since)
	if err != nil || age < time.Millisecond {
		return 0, 0, fmt.Errorf("%w: time %q; use one like 2h or 7d", errBadRequest, since)
	}
	if utcOffset == "" {
		return age, poolreport.UTCOffsetMinutes(time.Now()), nil
	}
	minutes, err := strconv.ParseInt(utcOffset, 10, 32)
	if err != nil {
		return 0, 0, fmt.Errorf("%w: utc-offset %q; use minutes, like 60 or -300", errBadRequest, utcOffset)
	}
	return age, int32(minutes), nil
}

// addTables makes the tables, with links to jobs and workers.
func (d *reportData) addTables(root string) {
	d.ByClient = newReportTable(d.ClientTable())
	d.ByHour = newReportTable(d.HourTable())
	d.ByWorker = newReportTable(d.WorkerTable())
	d.ByTime = newReportTable(d.TimeTable())
	d.ByMemory = newReportTable(d.MemoryTable())
	d.Flaky = newReportTable(d.FlakyTable())
	d.ByTime.linkNames(root, d.Pool, d.NamesByTime)
	d.ByMemory.linkNames(root, d.Pool, d.NamesByMemory)
	d.Flaky.linkNames(root, d.Pool, d.FlakyNames)
	for _, row := range d.Flaky.Cells {
		for i := len(row) - 2; i < len(row); i++ {
			row[i].URL = root + pathTo("job", row[i].Text)
		}
	}
	d.ByCause = newReportTable(d.RepeatTable())
	for _, row := range d.ByCause.Cells {
		last := &row[len(row)-1]
		last.URL = root + pathTo("job", last.Text)
	}
	for _, row := range d.ByWorker.Cells { // link to the worker's jobs, since the worker itself may be gone
		row[0].URL = root + jobsQuery{Pool: d.Pool, Worker: row[0].Text}.path()
	}
}

// newReportTable converts a table for the web page, and leaves out the columns that are empty in
// all rows.
func newReportTable(from poolreport.Table) reportTable {
	t := reportTable{Table: from, Cells: make([][]reportCell, len(from.Rows))}
	for column, c := range from.Columns {
		if !slices.ContainsFunc(from.Rows, func(row []string) bool { return row[column] != "" }) {
			continue
		}
		isText := column == 0 || c.Room > 0
		t.Headings = append(t.Headings, reportCell{Text: c.Title[:1] + strings.ToLower(c.Title[1:]), IsText: isText})
		for i, row := range from.Rows {
			t.Cells[i] = append(t.Cells[i], reportCell{Text: cmp.Or(ui.Clip(row[column], 120), "–"), IsText: isText})
		}
	}
	return t
}

// linkNames links each row to the list of its jobs. Rows of unnamed jobs get no link, because the
// list cannot filter by command.
func (t reportTable) linkNames(root, pool string, names []*pb.NameReport) {
	for i, row := range t.Cells {
		if n := names[i]; n.Name != "" {
			row[0].URL = root + jobsQuery{Pool: pool, Client: n.Client, Name: n.Name, Repo: n.Repository}.path()
		}
	}
}
