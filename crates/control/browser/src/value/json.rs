//! One level of a JSON document: the members of an object, or the elements of an array.

use api::{ApiError, ErrorCode, Items, JsonItem};
use wire::resp::response::Response;

use super::{ELEMENT_BYTES_MAX, PAGE_BYTES_MAX, Read, Reader, unexpected, whole_items};
use crate::link::Batch;
use crate::reply::{number, text};

/// JSON.OBJKEYS has no pages, so a larger object is not listed.
const MEMBERS_MAX: u64 = 100_000;

/// The value at the requested path.
#[derive(Debug)]
pub(super) struct Container {
    path: String,
    kind: String,
    /// 1 for a value that is neither an object nor an array.
    pub(super) length: u64,
}

/// The result for the only match of a path, without the lists around it.
fn only(mut reply: &Response) -> Option<&Response> {
    while let Response::Array(items) = reply {
        let [item] = &items[..] else { return None };
        reply = item;
    }
    Some(reply)
}

impl Reader<'_> {
    /// Sends one command for each path.
    async fn ask_each(&self, command: &[&[u8]], paths: &[&str]) -> Result<Vec<Response>, ApiError> {
        let mut batch = Batch::default();
        paths
            .iter()
            .for_each(|path| batch.add(&[command, &[&self.part.key, path.as_bytes()]].concat()));
        if paths.is_empty() { Ok(Vec::new()) } else { Ok(self.send(&batch).await?.replies) }
    }

    async fn ask(&self, command: &[u8], path: &str) -> Result<Response, ApiError> {
        Ok(self.ask_each(&[command], &[path]).await?.pop().unwrap_or(Response::Null))
    }

    pub(super) async fn container(&self) -> Result<Container, ApiError> {
        let path = if self.part.path.is_empty() { "$" } else { &self.part.path };
        let kind = match only(&self.ask(b"JSON.TYPE", path).await?) {
            Some(error @ Response::Error(_)) => return Err(unexpected(error)),
            Some(kind) if path.starts_with('$') && kind.as_bytes().is_some() => text(kind),
            _ => {
                return Err(ApiError::new(
                    ErrorCode::NotFound,
                    format!("path: {path:?} names no single value"),
                ));
            }
        };
        let length = match kind.as_str() {
            "object" => only(&self.ask(b"JSON.OBJLEN", path).await?).map_or(0, number),
            "array" => only(&self.ask(b"JSON.ARRLEN", path).await?).map_or(0, number),
            _ => 1,
        };
        if kind == "object" && length > MEMBERS_MAX {
            let text = format!(
                "the object has more than {MEMBERS_MAX} members. Name one of them in `path`"
            );
            return Err(ApiError::new(ErrorCode::Invalid, text));
        }
        Ok(Container { path: path.to_owned(), kind, length })
    }

    /// The name and the path of each value on this page.
    async fn children(
        &self,
        Container { path, kind, length }: &Container,
    ) -> Result<Vec<(String, String)>, ApiError> {
        let (start, limit) = (self.place()?, self.part.limit);
        Ok(match kind.as_str() {
            "array" => (start..*length)
                .take(limit)
                .map(|at| (at.to_string(), format!("{path}[{at}]")))
                .collect(),
            "object" => {
                let names = whole_items(self.ask(b"JSON.OBJKEYS", path).await?)?
                    .pop()
                    .map_or(Ok(Vec::new()), whole_items)?;
                let child = |name: String| {
                    let quoted = serde_json::Value::from(name.as_str());
                    (name, format!("{path}[{quoted}]"))
                };
                names.iter().skip(start as usize).take(limit).map(text).map(child).collect()
            }
            _ => vec![(String::new(), path.clone())],
        })
    }

    pub(super) async fn json(&self, container: &Container) -> Result<Read, ApiError> {
        let children = self.children(container).await?;
        let paths = Vec::from_iter(children.iter().map(|(_, path)| path.as_str()));
        let kinds = self.ask_each(&[b"JSON.TYPE"], &paths).await?;
        let sizes = self.ask_each(&[b"JSON.DEBUG", b"MEMORY"], &paths).await?;
        // A text is at most six times as long as its value in memory.
        let (mut items, mut room) = (Vec::new(), PAGE_BYTES_MAX as u64 / 8);
        let bytes_max = if paths == [&container.path] { room } else { ELEMENT_BYTES_MAX as u64 };
        for (((name, path), kind), size) in children.into_iter().zip(&kinds).zip(&sizes) {
            let (kind, memory_bytes) =
                (only(kind).map(text).unwrap_or_default(), only(size).map_or(0, number));
            let is_shown = memory_bytes <= bytes_max;
            let Some(left) = room.checked_sub(if is_shown { memory_bytes } else { 0 }) else {
                break;
            };
            items.push(JsonItem {
                name,
                path,
                kind,
                memory_bytes,
                value: is_shown.then(String::new),
            });
            room = left;
        }
        let shown =
            Vec::from_iter(items.iter().filter(|it| it.value.is_some()).map(|it| it.path.as_str()));
        let texts = self.ask_each(&[b"JSON.GET"], &shown).await?;
        for (item, list) in
            items.iter_mut().filter(|it| it.value.is_some()).zip(texts.iter().map(text))
        {
            item.value =
                list.strip_prefix('[').and_then(|it| it.strip_suffix(']')).map(str::to_owned);
        }
        let next = self.place()? + items.len() as u64;
        let cursor = if items.is_empty() || next >= container.length {
            String::new()
        } else {
            next.to_string()
        };
        Ok(Read { items: Items::Json(items), cursor, cut: Vec::new() })
    }
}
