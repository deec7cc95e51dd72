//! Routes for the pages of the console, and for the OpenAPI document.

use super::declaration::Rule::Anyone;
use super::declaration::{Scope, Untyped, get};

pub const HOME: Untyped = get("/", Anyone, "The console").local().scope(Scope::Unlimited);
pub const CONSOLE: Untyped = get("/console", Anyone, "The console").local().scope(Scope::Unlimited);
pub const CONSOLE_SLASH: Untyped =
    get("/console/", Anyone, "The console").local().scope(Scope::Unlimited);
pub const CONSOLE_PAGE: Untyped =
    get("/console/{*path}", Anyone, "A page of the console").local().scope(Scope::Unlimited);
pub const CONSOLE_FILE: Untyped =
    get("/console/files/{*path}", Anyone, "A script, style or picture of the console")
        .local()
        .scope(Scope::Unlimited);
pub const OPENAPI: Untyped =
    get("/v1/openapi.json", Anyone, "This description").local().scope(Scope::Unlimited);
