//! Points on the earth as scores, and the ranges of scores that cover an area.
//!
//! Longitude and latitude are each cut into 2²⁶ steps, and their bits are interleaved. All points in one cell of a coarser grid then
//! share a prefix, so a cell is one range of a sorted set.
//!
//! ```text
//!   score:  lon₂₅ lat₂₅ lon₂₄ lat₂₄ … lon₀ lat₀           6 1 5
//!           └─ cell of level 2 ──┘                        4 0 3     the order in which cells are searched
//!                                                         8 2 7
//! ```
//! Constants, the order of floating-point operations and the choice of cells match Redis: they show in the last digit of replies and
//! in the order of unsorted results. The earth is a sphere here, which is off by up to 0.5 %.

use std::ops::Range;

const LEVEL_MAX: u32 = 26;
const EARTH_RADIUS_M: f64 = 6_372_797.560_856;
/// Half the width of the Mercator map.
const HALF_MAP_M: f64 = 20_037_726.37;
const RADIANS_PER_DEGREE: f64 = std::f64::consts::PI / 180.0;

/// An axis that runs from minus this many degrees to plus as many.
#[derive(Clone, Copy)]
struct Axis(f64);

const LONGITUDE: Axis = Axis(180.0);
const LATITUDE: Axis = Axis(85.051_128_78);

impl Axis {
    fn step_of(self, degrees: f64, level: u32) -> u32 {
        ((degrees + self.0) / (2.0 * self.0) * f64::from(1 << level)) as u32
    }

    #[inline]
    fn extent(self, step: u32, level: u32) -> Range<f64> {
        let edge = |step| f64::from(step) / f64::from(1 << level) * (2.0 * self.0) - self.0;
        edge(step)..edge(step.wrapping_add(1))
    }

    #[inline]
    fn middle(self, step: u32) -> f64 {
        let extent = self.extent(step, LEVEL_MAX);
        ((extent.start + extent.end) / 2.0).clamp(-self.0, self.0)
    }
}

/// Mask `i` has groups of 2ⁱ ones and as many zeros.
const MASKS: [u64; 6] = [u64::MAX / 3, u64::MAX / 5, u64::MAX / 17, u64::MAX / 257, u64::MAX / 65_537, u32::MAX as u64];

fn interleave(odd: u32, even: u32) -> u64 {
    let spread = |n: u32| (0..5).rfold(u64::from(n), |n, i| (n | n << (1 << i)) & MASKS[i]);
    spread(odd) << 1 | spread(even)
}

#[inline]
fn even_bits(bits: u64) -> u32 {
    (0..5).fold(bits & MASKS[0], |n, i| (n | n >> (1 << i)) & MASKS[i + 1]) as u32
}

/// A place, in degrees.
#[derive(Clone, Copy, Default)]
pub struct Point {
    pub lon: f64,
    pub lat: f64,
}

impl Point {
    /// Whether the point is on the map, which leaves out the poles.
    pub fn is_valid(self) -> bool {
        self.lon.abs() <= LONGITUDE.0 && self.lat.abs() <= LATITUDE.0
    }

    pub fn score(self) -> u64 {
        interleave(LONGITUDE.step_of(self.lon, LEVEL_MAX), LATITUDE.step_of(self.lat, LEVEL_MAX))
    }

    /// The middle of a score's cell. Scores that are out of range (from ZADD) convert as in Redis on x86-64.
    #[inline]
    pub fn from_score(score: f64) -> Self {
        let bits = match score {
            _ if score < i64::MAX as f64 => score as i64 as u64,
            _ if score < u64::MAX as f64 => score as u64,
            _ => 0,
        };
        Self { lon: LONGITUDE.middle(even_bits(bits >> 1)), lat: LATITUDE.middle(even_bits(bits)) }
    }

    /// The standard geohash, whose latitudes reach the poles. There are bits for ten characters; the eleventh is `0`.
    pub fn geohash(self) -> [u8; 11] {
        const ALPHABET: &[u8; 32] = b"0123456789bcdefghjkmnpqrstuvwxyz";
        let bits = interleave(LONGITUDE.step_of(self.lon, LEVEL_MAX), Axis(90.0).step_of(self.lat, LEVEL_MAX));
        std::array::from_fn(|i| if i < 10 { ALPHABET[(bits >> (47 - 5 * i)) as usize % 32] } else { b'0' })
    }

    /// The distance in meters between the two latitudes.
    fn north_south_m(self, other: Point) -> f64 {
        EARTH_RADIUS_M * (other.lat.to_radians() - self.lat.to_radians()).abs()
    }

    /// The great-circle distance in meters, by the haversine formula.
    pub fn distance_m(self, other: Point) -> f64 {
        let half_sine = |from: f64, to: f64| ((to.to_radians() - from.to_radians()) / 2.0).sin();
        let east = half_sine(self.lon, other.lon);
        if east == 0.0 {
            return self.north_south_m(other);
        }
        let north = half_sine(self.lat, other.lat);
        let haversine = north * north + self.lat.to_radians().cos() * other.lat.to_radians().cos() * east * east;
        2.0 * EARTH_RADIUS_M * haversine.sqrt().min(1.0).asin()
    }
}

/// The outline of a search, in meters from its center.
#[derive(Clone, Copy)]
pub enum Shape {
    Circle { radius: f64 },
    Box { half_width: f64, half_height: f64 },
}

/// A shape around a point.
pub struct Area {
    center: Point,
    shape: Shape,
    /// Degrees of longitude and latitude from the center beyond which no point is inside.
    limit: Point,
}

impl Shape {
    /// Half the width, half the height, and the distance of the farthest point.
    fn reach(self) -> (f64, f64, f64) {
        match self {
            Shape::Circle { radius } => (radius, radius, radius),
            Shape::Box { half_width: w, half_height: h } => (w, h, (w * w + h * h).sqrt()),
        }
    }
}

impl Area {
    pub fn new(center: Point, shape: Shape) -> Self {
        let (east, north, _) = shape.reach();
        let padded = |radians: f64| radians.to_degrees() * 1.000_001 + 1e-9;
        let lat = padded(north / EARTH_RADIUS_M);
        // The haversine is at least cos²(highest latitude) · sin²(Δlon / 2).
        let sine = east / EARTH_RADIUS_M / 2.0 / (center.lat.abs() + lat).min(LATITUDE.0).to_radians().cos();
        Self { center, shape, limit: Point { lon: padded(2.0 * sine.min(1.0).asin()), lat } }
    }

    /// The distance of a point from the center in meters, if it is inside.
    #[inline]
    pub fn distance_to(&self, point: Point) -> Option<f64> {
        let center = self.center;
        // Most candidates are ruled out without trigonometry.
        let lon = (point.lon - center.lon).abs();
        if (point.lat - center.lat).abs() > self.limit.lat || lon.min(360.0 - lon) > self.limit.lon {
            return None;
        }
        match self.shape {
            Shape::Circle { radius } => Some(center.distance_m(point)).filter(|distance| *distance <= radius),
            Shape::Box { half_width, half_height } => {
                let inside = point.north_south_m(center) <= half_height
                    && point.distance_m(Point { lon: center.lon, ..point }) <= half_width;
                inside.then(|| center.distance_m(point))
            }
        }
    }

    /// Up to nine disjoint ranges of scores to search: the center's cell and those of its neighbors that the area reaches.
    pub fn score_ranges(&self) -> Vec<Range<u64>> {
        let Point { lon, lat } = self.center;
        let (east, north, radius) = self.shape.reach();
        let lat_reach = north / EARTH_RADIUS_M / RADIANS_PER_DEGREE;
        let lon_reach = east / EARTH_RADIUS_M / (lat.abs() + lat_reach).to_radians().cos() / RADIANS_PER_DEGREE;
        let spans = |level| [Span::new(LONGITUDE, lon, lon_reach, level), Span::new(LATITUDE, lat, lat_reach, level)];
        let mut level = level_for(radius, lat);
        if level > 1 && spans(level).iter().any(Span::exceeds_neighbors) {
            level -= 1;
        }
        let ([columns, rows], shift) = (spans(level), 2 * (LEVEL_MAX - level));
        let mut ranges = Vec::with_capacity(9);
        for (dx, dy) in [(0, 0), (0, 1), (0, -1), (1, 0), (-1, 0), (1, 1), (-1, 1), (1, -1), (-1, -1)] {
            let cell = interleave(columns.neighbor(dx), rows.neighbor(dy));
            let range = cell << shift..(cell + 1) << shift;
            if (level == 1 || !(columns.misses(dx) || rows.misses(dy))) && !ranges.contains(&range) {
                ranges.push(range);
            }
        }
        ranges
    }
}

/// The grid level whose cells are a little larger than the radius. Cells get narrower towards the poles.
fn level_for(radius_m: f64, lat: f64) -> u32 {
    let doublings = (0..30).take_while(|n| radius_m * f64::from(1 << n) < HALF_MAP_M).count() as u32;
    doublings.saturating_sub(1 + u32::from(lat.abs() > 66.0) + u32::from(lat.abs() > 80.0)).clamp(1, LEVEL_MAX)
}

/// An area's bounding box along one axis, and the step of the grid that holds its center.
struct Span {
    axis: Axis,
    level: u32,
    step: u32,
    degrees: Range<f64>,
}

impl Span {
    fn new(axis: Axis, center: f64, reach: f64, level: u32) -> Self {
        Self { axis, level, step: axis.step_of(center, level), degrees: center - reach..center + reach }
    }

    /// The step in a direction (-1, 0 or 1), wrapping around the map.
    fn neighbor(&self, direction: i32) -> u32 {
        if direction == 0 { self.step } else { self.step.wrapping_add_signed(direction) % (1 << self.level) }
    }

    fn extent(&self, direction: i32) -> Range<f64> {
        self.axis.extent(self.neighbor(direction), self.level)
    }

    fn exceeds_neighbors(&self) -> bool {
        self.degrees.start < self.extent(-1).start || self.degrees.end > self.extent(1).end
    }

    /// Whether the box ends before the neighbor in a direction begins.
    fn misses(&self, direction: i32) -> bool {
        let own = self.extent(0);
        (direction < 0 && own.start < self.degrees.start) || (direction > 0 && own.end > self.degrees.end)
    }
}
