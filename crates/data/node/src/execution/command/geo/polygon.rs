//! The polygons of GEOSEARCH BYPOLYGON. As in Valkey, edges are straight in degrees, and never cross the date line.

use super::hash::{Area, Cell, Extent, LATITUDE, LONGITUDE, Point, STEPS};
use super::shape::{degrees, distance, radians};

/// A search tests every edge for each member near the polygon.
pub(super) const VERTICES_COUNT_MAX: usize = 10_000;

pub(super) struct Polygon {
    vertices: Vec<Point>,
    bounds: Area,
    /// The mean of the vertices on the sphere. Distances are measured from here.
    centre: Point,
}

impl Polygon {
    /// `vertices`: at least three.
    pub(super) fn new(vertices: Vec<Point>) -> Polygon {
        let extent = |coordinate: fn(&Point) -> f64| Extent {
            min: vertices.iter().map(coordinate).fold(f64::MAX, f64::min),
            max: vertices.iter().map(coordinate).fold(f64::MIN, f64::max),
        };
        let bounds =
            Area { longitude: extent(|it| it.longitude), latitude: extent(|it| it.latitude) };
        let mean = |axis: fn(f64, f64) -> f64| {
            let values =
                vertices.iter().map(|it| axis(radians(it.longitude), radians(it.latitude)));
            values.sum::<f64>() / vertices.len() as f64
        };
        let x = mean(|east, north| north.cos() * east.cos());
        let y = mean(|east, north| north.cos() * east.sin());
        let z = mean(|_, north| north.sin());
        let latitude = degrees(z.atan2((x * x + y * y).sqrt()));
        Polygon { vertices, bounds, centre: Point { longitude: degrees(y.atan2(x)), latitude } }
    }

    /// The distance from the centre (metres) of a point inside: a ray from such a point crosses an odd number of edges.
    pub(super) fn distance_inside(&self, point: Point) -> Option<f64> {
        let Point { longitude, latitude } = point;
        if !self.bounds.longitude.contains(longitude) || !self.bounds.latitude.contains(latitude) {
            return None;
        }
        let edges = self.vertices.iter().zip(self.vertices.iter().cycle().skip(1));
        let level = edges.filter(|(a, b)| (a.latitude <= latitude) != (b.latitude <= latitude));
        let crossings = level.map(|(a, b)| {
            let share = (latitude - a.latitude) / (b.latitude - a.latitude);
            a.longitude + share * (b.longitude - a.longitude)
        });
        let to_the_east = crossings.filter(|crossing| *crossing > longitude).count();
        (to_the_east % 2 == 1).then(|| distance(self.centre, point))
    }

    /// Up to four cells that together hold the polygon: they hold the corners of its bounds, and are larger than those.
    pub(super) fn cover(&self) -> Vec<Cell> {
        let Area { longitude, latitude } = self.bounds;
        let share = (longitude.size() / LONGITUDE.size()).max(latitude.size() / LATITUDE.size());
        let steps = (1..=STEPS).rfind(|steps| share * f64::from(1 << steps) < 0.99).unwrap_or(0);
        let corners = [longitude.min, longitude.max].into_iter().flat_map(|longitude| {
            [latitude.min, latitude.max].map(|latitude| Point { longitude, latitude })
        });
        let mut cells: Vec<Cell> = corners.map(|corner| Cell::of(corner, steps)).collect();
        cells.sort_unstable_by_key(|cell| cell.bits);
        cells.dedup();
        cells
    }
}
