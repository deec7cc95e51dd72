//! The commands that read an index: their options, and the selection that each command needs.

use std::ops::Range;

use crate::aggregate::Pipeline;
use crate::highlight::Highlight;
use crate::hybrid::Hybrid;
use crate::index::{Order, Scorer, Selection};
use crate::query::{self, Context, Node, Query, SLOP_MAX};
use crate::schema::{FieldKind, Flag, Schema};
use crate::text::Language;
use crate::words::Words;
use crate::{ROWS_MAX, Result, error, shown};

/// The most fields that RETURN or LOAD names, and the most steps of an aggregation.
pub(crate) const NAMES_MAX: usize = 1024;
const TANH_FACTOR_DEFAULT: usize = 4;
const TIMEOUT_MS_MAX: usize = 3_600_000;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    Search,
    Aggregate,
    Hybrid,
    Info,
    TagValues,
}

#[derive(Debug)]
pub struct Request<'a> {
    pub kind: Kind,
    /// All words after the name of the command.
    pub words: &'a [&'a [u8]],
    /// The name of an index, or an alias.
    pub index: &'a [u8],
    /// `None`: the server's default.
    pub timeout_ms: Option<u64>,
    /// The query, or the field of FT.TAGVALS.
    pub(crate) subject: &'a [u8],
    pub(crate) context: Context<'a>,
    /// FILTER and GEOFILTER, as queries.
    filters: Vec<Vec<u8>>,
    keys: Option<&'a [&'a [u8]]>,
    /// An unknown name is refused only if scores are used.
    scorer: &'a [u8],
    tanh_factor: usize,
    pub(crate) hybrid: Option<Hybrid<'a>>,
    pub(crate) page: Page<'a>,
    pub(crate) pipeline: Pipeline<'a>,
}

/// What the other processes of a query can do. Those of Pollux 0.5.0 can do neither.
#[derive(Clone, Copy, Debug)]
pub struct Peers {
    pub merge_groups: bool,
    /// FT.CURSOR READ can continue at a position.
    pub follow_positions: bool,
}

impl Peers {
    pub const CURRENT: Peers = Peers { merge_groups: true, follow_positions: true };
}

/// The options of FT.SEARCH that shape its reply.
#[derive(Debug, Default)]
pub(crate) struct Page<'a> {
    pub(crate) range: Range<usize>,
    /// The field, and whether the order descends.
    pub(crate) sort: Option<(&'a [u8], bool)>,
    /// `None`: all fields.
    pub(crate) returned: Option<Vec<Load<'a>>>,
    pub(crate) has_no_content: bool,
    pub(crate) shows_scores: bool,
    pub(crate) shows_sort_keys: bool,
    pub(crate) highlight: Option<Highlight<'a>>,
}

/// A value to read from each hit.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Load<'a> {
    /// The name of a field in the schema, a field of a hash, or a JSON path.
    pub(crate) source: &'a [u8],
    pub(crate) name: &'a [u8],
}

impl<'a> Load<'a> {
    pub(crate) fn own(name: &'a [u8]) -> Load<'a> {
        Load { source: name, name }
    }
}

/// A count, and then `source [AS name] ...`.
pub(crate) fn parse_loads<'a>(
    words: &mut Words<'a, 'a>,
    option: &str,
    loads: &mut Vec<Load<'a>>,
) -> Result<()> {
    let mut list = Words(words.list(option)?);
    while !list.is_empty() {
        let source = list.word(option)?;
        let source = source.strip_prefix(b"@").filter(|_| option == "LOAD").unwrap_or(source);
        loads.push(Load { source, name: if list.eat("AS") { list.word("AS")? } else { source } });
        if loads.len() > NAMES_MAX {
            return Err(error(format_args!("{option} takes at most {NAMES_MAX} fields")));
        }
    }
    Ok(())
}

/// An offset and a count.
pub(crate) fn parse_limit(words: &mut Words<'_, '_>) -> Result<Range<usize>> {
    let mut count = || words.count("LIMIT", 0..=i64::MAX as usize);
    let offset = count()?;
    match count()? {
        0 if offset > 0 => Err(error("The `offset` of the LIMIT must be 0 when `num` is 0")),
        count => Ok(offset..offset + count),
    }
}

impl<'a> Request<'a> {
    /// `words` follow the name of the command.
    pub fn parse(kind: Kind, all: &'a [&'a [u8]]) -> Result<Request<'a>> {
        let mut words = Words(all);
        let index = words.word("the index")?;
        if kind == Kind::Hybrid && !words.eat("SEARCH") {
            return Err(error(
                "FT.HYBRID takes SEARCH and a query, and then VSIM, a field and a vector",
            ));
        }
        let subject = if kind == Kind::Info { &[] } else { words.word("the query")? };
        let (context, page) = (
            Context { dialect: if kind == Kind::Hybrid { 2 } else { 1 }, ..Context::default() },
            Page { range: 0..10, ..Page::default() },
        );
        let (timeout_ms, filters, keys, hybrid, pipeline) = Default::default();
        let mut request = Request {
            kind,
            words: all,
            index,
            timeout_ms,
            subject,
            context,
            filters,
            keys,
            scorer: b"BM25STD",
            tanh_factor: TANH_FACTOR_DEFAULT,
            hybrid,
            page,
            pipeline,
        };
        if kind == Kind::Hybrid {
            request.hybrid = Some(Hybrid::parse(&mut words, &mut request.scorer)?);
            request.pipeline = Pipeline::for_hybrid();
        }
        while !words.is_empty() {
            match kind {
                Kind::Info | Kind::TagValues => return words.unknown(),
                _ if request.parse_common(&mut words)? => {}
                Kind::Search => request.parse_search(&mut words)?,
                Kind::Aggregate => request.pipeline.parse(&mut words)?,
                // The rows come in the order of their scores either way.
                Kind::Hybrid if words.eat("NOSORT") => {}
                Kind::Hybrid => words
                    .refuse("WITHCURSOR ADDSCORES")
                    .and_then(|()| request.pipeline.parse(&mut words))?,
            }
        }
        if let Some(hybrid) = &mut request.hybrid {
            hybrid.complete(&mut request.pipeline);
        }
        if request.page.range.end > ROWS_MAX {
            return Err(error(format_args!("LIMIT exceeds maximum of {ROWS_MAX}")));
        }
        Ok(request)
    }

    fn parse_common(&mut self, words: &mut Words<'a, 'a>) -> Result<bool> {
        words.refuse("SUMMARIZE EXPANDER EXPLAINSCORE PAYLOAD WITHPAYLOADS WITHSCHEMA FORMAT")?;
        if words.eat("PARAMS") {
            self.context.parameters = words.list("PARAMS")?;
            if !self.context.parameters.len().is_multiple_of(2) {
                return Err(error("Parameters must be specified in PARAM VALUE pairs"));
            }
        } else if words.eat("DIALECT") {
            self.context.dialect = words.count("DIALECT", 1..=4)?;
        } else if words.eat("SLOP") {
            // Libraries send -1 for no limit.
            self.context.closeness.slop =
                (!words.eat("-1")).then(|| words.count("SLOP", 0..=SLOP_MAX)).transpose()?;
        } else if words.eat("INORDER") {
            self.context.closeness.is_ordered = true;
        } else if words.eat("BM25STD_TANH_FACTOR") {
            self.tanh_factor = words.count("BM25STD_TANH_FACTOR", 1..=10_000)?;
        } else if words.eat("TIMEOUT") {
            let ms = words.count("TIMEOUT", 0..=i64::MAX as usize)?;
            self.timeout_ms =
                Some(if ms == 0 { TIMEOUT_MS_MAX } else { ms.min(TIMEOUT_MS_MAX) } as u64);
        } else if words.eat("SCORER") {
            self.scorer = words.word("SCORER")?;
        } else if words.eat("LANGUAGE") {
            self.context.language = Some(Language::parse(words)?);
        } else if words.eat("VERBATIM") {
            self.context.is_verbatim = true;
        } else if words.eat("NOSTOPWORDS") {
            self.context.keeps_stop_words = true;
        } else {
            // Hits are always counted.
            return Ok(words.eat("WITHCOUNT") || words.eat("WITHOUTCOUNT"));
        }
        Ok(true)
    }

    fn parse_search(&mut self, words: &mut Words<'a, 'a>) -> Result<()> {
        let page = &mut self.page;
        if words.eat("LIMIT") {
            page.range = parse_limit(words)?;
        } else if words.eat("SORTBY") {
            let field = words.word("SORTBY")?;
            let is_descending = words.choice(&[("ASC", false), ("DESC", true)]) == Some(true);
            page.sort = Some((field.strip_prefix(b"@").unwrap_or(field), is_descending));
        } else if words.eat("RETURN") {
            let returned = page.returned.get_or_insert_default();
            parse_loads(words, "RETURN", returned)?;
            page.has_no_content |= returned.is_empty();
        } else if words.eat("NOCONTENT") {
            page.has_no_content = true;
        } else if words.eat("WITHSCORES") {
            page.shows_scores = true;
        } else if words.eat("WITHSORTKEYS") {
            page.shows_sort_keys = true;
        } else if words.eat("HIGHLIGHT") {
            page.highlight = Some(Highlight::parse(words)?);
        } else if words.eat("INKEYS") {
            self.keys = Some(words.list("INKEYS")?);
        } else if words.eat("INFIELDS") {
            self.context.text_fields = words.list("INFIELDS")?;
        } else if let Some(count) = words
            .choice(&[("FILTER", 2), ("GEOFILTER", 4)])
            .filter(|_| self.filters.len() < NAMES_MAX)
        {
            let name = words.word("FILTER")?.iter().flat_map(|byte| [b'\\', *byte]);
            let bounds: Vec<_> = (0..count).map(|_| words.word("FILTER")).collect::<Result<_>>()?;
            self.filters
                .push([b"@", &Vec::from_iter(name)[..], b":[", &bounds.join(&b' '), b"]"].concat());
        } else {
            return words.unknown();
        }
        Ok(())
    }

    /// Whether even few rows can take long to finish.
    pub fn may_finish_slowly(&self) -> bool {
        matches!(self.kind, Kind::Aggregate | Kind::Hybrid) || self.page.highlight.is_some()
    }

    /// For all commands but FT.INFO.
    pub fn selection(&self, schema: &Schema, peers: Peers) -> Result<Selection> {
        let tags_of = (self.kind == Kind::TagValues).then(|| self.tag_field(schema)).transpose()?;
        let text = if tags_of.is_some() { b"*" } else { self.subject };
        let mut query = query::parse(text, schema, &self.context)?;
        if !self.filters.is_empty() {
            let filter =
                query::parse(&self.filters.join(&b' '), schema, &Context::default())?.filter;
            query.filter = Node::And(vec![query.filter, filter]);
        }
        if let Some(highlight) = &self.page.highlight {
            highlight.check(self, schema)?;
        }
        let (order, wanted, uses_scores) = match self.kind {
            Kind::Hybrid if query.nearest.is_some() => {
                return Err(error("the SEARCH of FT.HYBRID takes no KNN"));
            }
            Kind::Hybrid => (Order::Score, self.hybrid.as_ref().map(Hybrid::window), true),
            Kind::Aggregate => {
                let (sort, wanted) = self.pipeline.first_rows();
                // One further row shows whether the cursor goes on.
                let page = self.pipeline.page_rows().map(|rows| rows + 1);
                let wanted = page
                    .filter(|_| peers.follow_positions || self.pipeline.resumed.is_some())
                    .or(wanted);
                let order = sort.map(|sort| order_by(sort, schema, &query));
                let is_numeric =
                    |field: usize| matches!(schema.fields[field].kind, FieldKind::Numeric);
                let uses_scores = self.pipeline.adds_scores;
                match order {
                    _ if query.nearest.is_some() => (Order::Unknown, None, uses_scores),
                    None if !uses_scores => (Order::Score, wanted, false),
                    Some(Ok(order @ Order::Column { field, .. })) if is_numeric(field) => {
                        (order, wanted, uses_scores)
                    }
                    _ => (Order::Unknown, None, uses_scores),
                }
            }
            _ => {
                let order = match self.page.sort {
                    Some(sort) => order_by(sort, schema, &query)?,
                    None if query.nearest.is_some() => Order::Distance { is_descending: false },
                    None => Order::Score,
                };
                let wanted = if self.page.range.is_empty() { 0 } else { self.page.range.end };
                (
                    order,
                    Some(wanted),
                    wanted > 0 && (order == Order::Score || self.page.shows_scores),
                )
            }
        };
        let scorer = if uses_scores {
            Scorer::named(self.scorer, self.tanh_factor)?
        } else {
            Scorer::Document
        };
        let has_scores = scorer != Scorer::Document && !query.filter.scored_terms().is_empty();
        let vector_search = self
            .hybrid
            .as_ref()
            .map(|it| it.vector_search(schema, &self.context).map(Box::new))
            .transpose()?;
        let keys = self.keys.map(|keys| keys.iter().map(|key| key.to_vec()).collect());
        let after = self.pipeline.resumed.map(|resumed| resumed.after.to_vec());
        let may_reduce =
            self.kind == Kind::Aggregate && wanted.is_none() && query.nearest.is_none();
        let reduced =
            may_reduce.then(|| self.pipeline.begin_reduction(peers.merge_groups)).flatten();
        Ok(Selection {
            keys,
            after,
            has_scores,
            scorer,
            vector_search,
            tags_of,
            reduced,
            ..Selection::plain(query, order, wanted)
        })
    }

    fn tag_field(&self, schema: &Schema) -> Result<usize> {
        let is_tag = |at: &usize| matches!(schema.fields[*at].kind, FieldKind::Tag { .. });
        let field = schema.position(self.subject).filter(is_tag);
        field.ok_or_else(|| error(format_args!("No such tag field `{}`", shown(self.subject))))
    }
}

fn order_by((name, is_descending): (&[u8], bool), schema: &Schema, query: &Query) -> Result<Order> {
    if query.probe.as_ref().is_some_and(|probe| *probe.name == *name) {
        return Ok(Order::Distance { is_descending });
    } else if query.probes().any(|probe| *probe.name == *name) {
        return Ok(Order::Unknown);
    }
    let field = schema.position(name).ok_or_else(|| not_loaded(name))?;
    let definition = &schema.fields[field];
    Ok(match definition.kind {
        FieldKind::Numeric => Order::Column { field, is_descending },
        FieldKind::Tag { .. } | FieldKind::Text { .. } if definition.has(Flag::Sortable) => {
            Order::Column { field, is_descending }
        }
        _ => Order::Unknown,
    })
}

pub(crate) fn not_loaded(name: &[u8]) -> wire::resp::reply::ErrorReply {
    error(format_args!("Property `{}` not loaded nor in schema", shown(name)))
}
