//! Building and reading tiles.

use arrow_array::UInt32Array;
use model::Histogram;
use model::histogram::{CUSTOM_SCHEMA, ResetHint, Side};

use super::*;
use crate::fragment::Window;
use crate::grid::Grid;
use crate::testing::fragment;

#[test]
fn rows_come_back_with_their_absent_cells() {
    let mut builder = TileBuilder::for_series(3);
    builder.push_row(7).cells.copy_from_slice(&[1.0, ABSENT, f64::NAN]);
    builder.push_row(8);
    builder.pop_row();
    builder.push_row(9).cells.copy_from_slice(&[4.0, 5.0, 6.0]);
    let tile = builder.take().unwrap();
    assert!(builder.is_empty());

    let view = TileView::new(&tile, 3).unwrap();
    assert_eq!(view.series(), [7, 9]);
    assert_eq!(view.cell(0, 0), Some(1.0));
    assert_eq!(view.cell(0, 1), None);
    assert!(view.cell(0, 2).unwrap().is_nan());
    assert_eq!(view.row(1), [4.0, 5.0, 6.0]);
}

#[test]
fn histograms_come_back_bit_by_bit() {
    let value = Arc::new(Histogram {
        hint: ResetHint::Gauge,
        schema: CUSTOM_SCHEMA,
        count: 3.5,
        sum: f64::NAN,
        positive: Side::consecutive(1, vec![1.0, 2.5]),
        custom_bounds: Arc::from([0.5, 1.0, 2.0]),
        ..Histogram::default()
    });
    let mut builder = TileBuilder::for_series(2);
    builder.push_row(0);
    builder.push_row(1).push_histogram(1, Arc::clone(&value));
    builder.push_row(2).push_histogram(0, Arc::clone(&value));
    builder.pop_row();
    builder.push_row(3);
    let schema = builder.full_schema();
    let tile = builder.take().unwrap();
    assert_eq!(to_dense(&tile).unwrap().schema(), schema);
    let view = TileView::new(&tile, 2).unwrap();
    let mut row = Row::absent(2);
    let mut of = |i| {
        view.copy_row(i, &mut row).unwrap();
        row.histograms.clone()
    };
    assert!(of(0).is_empty() && of(2).is_empty());
    let [one] = &of(1)[..] else { panic!("one histogram") };
    assert!(one.step == 1 && one.value.same_bits(&value) && one.value.hint == ResetHint::Gauge);

    builder.push_row(4).cells.fill(1.0);
    let tile = builder.take().unwrap();
    assert_eq!(tile.num_columns(), 2);
    assert!(!TileView::new(&tile, 2).unwrap().has_histograms());
}

#[test]
fn rows_outgrow_the_room_that_they_find() {
    let counts = [1, 4, 5, 20, 21, 272, 273, 300].into_iter();
    for (rows, expected) in counts.flat_map(|rows: u32| [0, 1, 20, 1_000].map(|it| (rows, it))) {
        let mut builder = TileBuilder::for_series(240).expecting(expected);
        for series in 0..rows {
            builder.push_row(series).cells.fill(f64::from(series));
        }
        let tile = builder.take().unwrap();
        let view = TileView::new(&tile, 240).unwrap();
        assert_eq!(view.len(), rows as usize);
        for series in 0..rows {
            assert_eq!(view.cell(series as usize, 239), Some(f64::from(series)));
        }
    }
}

#[test]
fn a_slice_of_a_tile_is_a_tile() {
    let mut builder = TileBuilder::for_series(2);
    for series in 0..4_u32 {
        builder.push_row(series).cells.fill(f64::from(series));
    }
    let tile = builder.take().unwrap().slice(2, 2);
    let view = TileView::new(&tile, 2).unwrap();
    assert_eq!((view.series(), view.row(1)), (&[2, 3][..], vec![3.0, 3.0]));
}

#[test]
fn a_tile_of_another_grid_is_refused() {
    let mut builder = TileBuilder::for_series(2);
    builder.push_row(0);
    let tile = builder.take().unwrap();
    let error = TileView::new(&tile, 3).unwrap_err().to_string();
    assert_eq!(error, "malformed tile: a column of cells has another number of steps");
    assert!(SamplesView::new(&tile).is_err());
}

#[test]
fn a_null_without_its_marker_is_noticed() {
    let cells = Float64Array::from(vec![Some(1.0), None]);
    let list = FixedSizeListArray::try_new(item(), 2, Arc::new(cells), None).unwrap();
    let tile = RecordBatch::try_from_iter([
        ("series", Arc::new(UInt32Array::from(vec![0])) as ArrayRef),
        ("f", Arc::new(list) as ArrayRef),
    ])
    .unwrap();
    assert!(TileView::new(&tile, 2).is_err());
}

#[test]
fn tiles_have_about_64_k_cells() {
    assert_eq!(rows_per_tile(1), 8_192);
    assert_eq!(rows_per_tile(240), 273);
    assert_eq!(rows_per_tile(100_000), 1);
}

#[test]
fn a_copied_row_reuses_only_the_histograms_that_are_not_shared() {
    let of = |buckets: usize| Histogram {
        positive: Side::consecutive(1, vec![1.0; buckets]),
        ..Histogram::default()
    };
    let mut builder = TileBuilder::for_series(3);
    for (series, steps) in [(0, 0..3), (1, 0..0), (2, 1..3)] {
        builder.push_row(series);
        steps.for_each(|step| builder.push_histogram(step, &of(5 - step)));
    }
    let tile = builder.take().unwrap();
    let (view, mut row) = (TileView::new(&tile, 3).unwrap(), Row::absent(3));
    view.copy_row(0, &mut row).unwrap();
    let shared = Arc::clone(&row.histograms[0].value);
    let buffer = row.histograms[1].value.positive.counts.as_ptr();
    view.copy_row(2, &mut row).unwrap();
    let found = row.histograms.iter().map(|at| (at.step, Histogram::clone(&at.value)));
    assert_eq!(Vec::from_iter(found), [(1, of(4)), (2, of(3))]);
    assert_eq!(*shared, of(5));
    assert_eq!(row.histograms[1].value.positive.counts.as_ptr(), buffer);
    view.copy_row(1, &mut row).unwrap();
    assert!(row.histograms.is_empty());
}

#[test]
fn states_are_trimmed_in_memory_and_dense_between_processes() {
    let mut builder = TileBuilder::new(1_000, &["sum", "count"]);
    builder.push_parts(0, 10, &[&[ABSENT, 1.0, ABSENT, 2.0], &[0.0, 3.0, 0.0, 4.0]]);
    // The count of an average of histograms is at a step without a number.
    builder.push_parts(1, 997, &[&[ABSENT; 3], &[0.0, 5.0, 0.0]]);
    builder.push_histogram(998, &Histogram::default());
    builder.push_parts(2, 500, &[&[ABSENT], &[0.0]]);
    let tile = builder.take().unwrap();
    let dense = to_dense(&tile).unwrap();
    assert_eq!(dense.schema(), builder.full_schema());
    let view = TileView::new(&dense, 1_000).unwrap();
    assert_eq!(view.parts(0)[1][9..15], [0.0, 0.0, 3.0, 0.0, 4.0, 0.0]);
    assert_eq!(samples_of(&dense), 3);

    for tile in [tile, trimmed(dense.clone()).unwrap()] {
        assert!(tile.get_array_memory_size() < 4_000);
        assert_eq!(samples_of(&tile), 3);
        let view = TileView::new(&tile, 1_000).unwrap();
        assert_eq!(Vec::from_iter(view.numbers(0).present()), [(11, 1.0), (13, 2.0)]);
        assert_eq!(Vec::from_iter(view.part(1, 1).present()), [(998, 5.0)]);
        assert!(view.numbers(2).cells.is_empty());
        let mut histograms = vec![];
        view.histograms(1, &mut histograms).unwrap();
        assert_eq!(Vec::from_iter(histograms.iter().map(|at| at.step)), [998]);
    }
}

#[test]
fn a_tile_with_histograms_out_of_order_is_refused() {
    let window = Window::Instant { lookback_ms: 1 };
    let layout = TileLayout::of(&fragment(Grid::range(0, 9, 1), window, vec![])).unwrap();
    for (steps, is_valid) in [([2, 5, 7], true), ([5, 2, 7], false)] {
        let mut builder = TileBuilder::for_series(10);
        builder.push_row(0);
        for step in steps {
            builder.push_histogram(step, &Histogram::default());
        }
        let tile = to_dense(&builder.take().unwrap()).unwrap();
        assert_eq!(layout.check(&tile, 1).is_ok(), is_valid, "{steps:?}");
    }
}
