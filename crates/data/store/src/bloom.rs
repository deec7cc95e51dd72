//! A Bloom filter that grows by layers. [`wire::bloom`] has its header and its edits.
//!
//! The bits lie in shared pages. So a clone is cheap, and a page takes memory only after its first change.

use std::sync::Arc;

use wire::bloom::{Header, ItemHash, Step};
use wire::data_type::DataType;

use crate::graveyard::Graveyard;
use crate::typed::Editable;

const PAGE_BYTES: usize = 4096;

#[derive(Clone, Debug)]
pub struct Filter(Arc<Contents>);

#[derive(Clone, Debug)]
struct Contents {
    header: Header,
    /// For each layer.
    pages: Vec<Pages>,
}

#[derive(Clone, Debug)]
struct Pages(Vec<Arc<[u8]>>);

impl Pages {
    fn new(bytes: usize) -> Pages {
        let zeros = |length| Arc::<[u8]>::from(vec![0; length]);
        let whole = (bytes >= PAGE_BYTES).then(|| zeros(PAGE_BYTES));
        let rest = Some(bytes % PAGE_BYTES).filter(|rest| *rest > 0).map(zeros);
        Pages(whole.into_iter().cycle().take(bytes / PAGE_BYTES).chain(rest).collect())
    }

    fn get(&self, offset: usize) -> u8 {
        self.0[offset / PAGE_BYTES][offset % PAGE_BYTES]
    }

    /// The rest of the page from this offset.
    fn rest_mut(&mut self, offset: usize) -> &mut [u8] {
        &mut Arc::make_mut(&mut self.0[offset / PAGE_BYTES])[offset % PAGE_BYTES..]
    }

    fn read(&self, offset: usize, length: usize) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(length);
        while bytes.len() < length {
            let at = offset + bytes.len();
            let rest = &self.0[at / PAGE_BYTES][at % PAGE_BYTES..];
            bytes.extend_from_slice(&rest[..rest.len().min(length - bytes.len())]);
        }
        bytes
    }

    fn write(&mut self, mut offset: usize, mut bytes: &[u8]) {
        while !bytes.is_empty() {
            let rest = self.rest_mut(offset);
            let length = rest.len().min(bytes.len());
            rest[..length].copy_from_slice(&bytes[..length]);
            (offset, bytes) = (offset + length, &bytes[length..]);
        }
    }
}

/// The layer that has an offset, the offset in that layer, and the bytes from there to its end.
fn locate(header: &Header, mut offset: u64) -> Option<(usize, usize, usize)> {
    for (at, layer) in header.layers.iter().enumerate() {
        if offset < layer.bytes {
            return Some((at, offset as usize, (layer.bytes - offset) as usize));
        }
        offset -= layer.bytes;
    }
    None
}

fn encoded<'a>(steps: impl IntoIterator<Item = Step<'a>>) -> Vec<u8> {
    let mut edit = Vec::new();
    steps.into_iter().for_each(|step| step.put(&mut edit));
    edit
}

/// The steps of an edit, if they fit a filter with this header, or a missing key.
fn fitting<'e>(header: Option<&Header>, edit: &'e [u8]) -> Option<Vec<Step<'e>>> {
    // No edit has two headers, each of which could make many pages.
    let steps = Step::all(edit)?;
    let (header, rest) = match steps.split_first()? {
        (Step::Create(new), rest) => (new, rest),
        (Step::Reshape(new), rest) => header.map(|_| (new, rest))?,
        _ => (header?, &steps[..]),
    };
    let fits = |step: &Step<'_>| match step {
        Step::Create(_) | Step::Reshape(_) => false,
        Step::Write { offset, bytes } => {
            locate(header, *offset).is_some_and(|it| bytes.len() <= it.2)
        }
        Step::Add(_) => true,
    };
    rest.iter().all(fits).then_some(steps)
}

impl Filter {
    /// The filter that an edit makes of a missing key.
    pub fn create(edit: &[u8]) -> Option<Filter> {
        let steps = fitting(None, edit)?;
        let Step::Create(header) = steps.first()?.clone() else { return None };
        let mut contents = Contents { header, pages: Vec::new() };
        steps.into_iter().for_each(|step| contents.apply(step));
        Some(Filter(Arc::new(contents)))
    }

    /// Whether an edit only replaces the whole filter, as [`Filter::to_edit`] does.
    pub fn is_whole(edit: &[u8]) -> bool {
        fitting(None, edit)
            .is_some_and(|steps| !steps.iter().any(|step| matches!(step, Step::Add(_))))
    }

    /// The edit for BF.LOADCHUNK. `None`: the chunk is malformed, or does not fit the filter.
    pub fn edit_of_chunk(filter: Option<&Filter>, iterator: u64, bytes: &[u8]) -> Option<Vec<u8>> {
        let edit = encoded([match iterator {
            1 => Step::Create(Header::decode(bytes)?),
            _ => Step::Write { offset: iterator.checked_sub(1 + bytes.len() as u64)?, bytes },
        }]);
        fitting(filter.map(Filter::header), &edit).is_some().then_some(edit)
    }

    pub fn header(&self) -> &Header {
        &self.0.header
    }

    /// False for certain if the item was never added.
    pub fn may_have(&self, item: &[u8]) -> bool {
        let (hash, mut layers) =
            (ItemHash::of(item), self.0.header.layers.iter().zip(&self.0.pages).rev());
        layers.any(|(layer, pages)| layer.places(hash).all(|(at, mask)| pages.get(at) & mask != 0))
    }

    /// The bytes of each layer.
    pub fn bits(&self) -> impl Iterator<Item = Vec<u8>> {
        self.0
            .pages
            .iter()
            .zip(&self.0.header.layers)
            .map(|(pages, layer)| pages.read(0, layer.bytes as usize))
    }

    /// As BF.SCANDUMP: the header for the iterator 0, and then bytes of one layer. Returns the next iterator, too.
    pub fn chunk(&self, iterator: u64, bytes_max: usize) -> Option<(u64, Vec<u8>)> {
        let Some(offset) = iterator.checked_sub(1) else {
            return Some((1, self.header().encode()));
        };
        let (layer, at, rest) = locate(self.header(), offset)?;
        let bytes = self.0.pages[layer].read(at, rest.min(bytes_max));
        Some((iterator + bytes.len() as u64, bytes))
    }

    pub fn chunks(&self, bytes_max: usize) -> impl Iterator<Item = (u64, Vec<u8>)> + use<> {
        let filter = self.clone();
        std::iter::successors(self.chunk(0, bytes_max), move |(next, _)| {
            filter.chunk(*next, bytes_max)
        })
    }

    /// The edit that creates this filter.
    pub fn to_edit(&self) -> Vec<u8> {
        let mut edit = encoded([Step::Create(self.header().clone())]);
        for (next, bytes) in self.chunks(1 << 20).skip(1) {
            Step::Write { offset: next - 1 - bytes.len() as u64, bytes: &bytes }.put(&mut edit);
        }
        edit
    }

    /// The memory when all pages have changed. The edit of the whole filter is no longer.
    pub fn memory_bytes(&self) -> usize {
        let layer = |pages: &Pages| {
            size_of::<wire::bloom::Layer>() + size_of::<Pages>() + 32 * pages.0.len()
        };
        size_of::<Contents>()
            + self.header().bytes() as usize
            + self.0.pages.iter().map(layer).sum::<usize>()
    }
}

impl Editable for Filter {
    const TYPE: DataType = DataType::Bloom;

    fn edit(&mut self, edit: &[u8], _: &Graveyard) -> Option<()> {
        let (steps, contents) = (fitting(Some(self.header()), edit)?, Arc::make_mut(&mut self.0));
        steps.into_iter().for_each(|step| contents.apply(step));
        Some(())
    }

    fn undo(&self, edit: &[u8]) -> Option<Vec<Vec<u8>>> {
        let (header, old) = (self.header(), Step::Reshape(self.header().clone()));
        let inverse = match &fitting(Some(header), edit)?[..] {
            [Step::Add(item)] => {
                let (layer, pages) = header.layers.last().zip(self.0.pages.last())?;
                let mut inverse = encoded([old]);
                for (at, _) in layer.places(ItemHash::of(item)) {
                    let offset = header.bytes() - layer.bytes + at as u64;
                    Step::Write { offset, bytes: &[pages.get(at)] }.put(&mut inverse);
                }
                inverse
            }
            [Step::Reshape(new), Step::Add(_)] if new.layers.split_last()?.1 == header.layers => {
                encoded([old])
            }
            [Step::Write { offset, bytes }] => {
                let (layer, at, _) = locate(header, *offset)?;
                encoded([Step::Write {
                    offset: *offset,
                    bytes: &self.0.pages[layer].read(at, bytes.len()),
                }])
            }
            _ => self.to_edit(),
        };
        Some(vec![inverse])
    }

    fn unfold(&self) -> Vec<u8> {
        self.to_edit()
    }

    fn unfolded_bytes(&self) -> usize {
        self.memory_bytes()
    }

    fn heap_bytes(&self) -> usize {
        self.memory_bytes()
    }
}

impl Contents {
    /// The step must fit.
    fn apply(&mut self, step: Step<'_>) {
        match step {
            Step::Create(header) => {
                self.pages.clear();
                self.apply(Step::Reshape(header));
            }
            Step::Reshape(header) => {
                let mut old = std::mem::take(&mut self.pages).into_iter().zip(&self.header.layers);
                for layer in &header.layers {
                    let kept = old.next().filter(|(_, before)| before.bytes == layer.bytes);
                    self.pages
                        .push(kept.map_or_else(|| Pages::new(layer.bytes as usize), |it| it.0));
                }
                self.header = header;
            }
            Step::Write { offset, bytes } => {
                let (layer, at, _) = locate(&self.header, offset).expect("the step fits");
                self.pages[layer].write(at, bytes);
            }
            Step::Add(item) => {
                let last = self.header.layers.last_mut().zip(self.pages.last_mut());
                let (layer, pages) = last.expect("a filter has a layer");
                layer
                    .places(ItemHash::of(item))
                    .for_each(|(at, mask)| pages.rest_mut(at)[0] |= mask);
                layer.items = layer.items.saturating_add(1);
                self.header.items = self.header.items.saturating_add(1);
            }
        }
    }
}
