//! Routes for alarms, their contacts and silences.

use super::declaration::Rule::Anyone;
use super::declaration::{ADMINISTRATOR, Call, OPERATOR, Scope, delete, get, patch, post, put};
use crate::{AddContact, AlarmRule, Alarms, ChangeAlarm, Contact, MailServer, NewSilence, Silence};

pub const ALARMS: Call<(), Alarms> = get(
    "/v1/alarms",
    Anyone,
    "What is wrong, since when, what it means and what to do; and the rules",
)
.scope(Scope::Lists(&[
    ("/raised", "instance"),
    ("/over", "instance"),
    ("/silences", "instance"),
    ("/instance_rules", "instance"),
]));
pub const CHANGE_ALARM: Call<ChangeAlarm, AlarmRule> = patch(
    "/v1/alarms/{rule}",
    OPERATOR,
    "Change when an alarm is raised, for the cluster or for one instance",
)
.scope(Scope::Unlimited);
pub const TEST_ALARM: Call<(), Vec<Contact>> =
    post("/v1/alarms/{rule}/test", OPERATOR, "Send this alarm to all contacts, as a test");
pub const CONTACTS: Call<(), Vec<Contact>> = get("/v1/contacts", OPERATOR, "Who receives alarms");
pub const ADD_CONTACT: Call<AddContact, Contact> =
    post("/v1/contacts", ADMINISTRATOR, "Send alarms to a webhook or an email address");
pub const REMOVE_CONTACT: Call<(), Vec<Contact>> =
    delete("/v1/contacts/{id}", ADMINISTRATOR, "Remove a contact, and list the rest");
pub const TEST_CONTACT: Call<(), Contact> =
    post("/v1/contacts/{id}/test", ADMINISTRATOR, "Send a test message to a contact");
pub const MAIL: Call<(), MailServer> =
    get("/v1/mail", OPERATOR, "The server that sends email, without its password");
pub const SET_MAIL: Call<MailServer, MailServer> =
    put("/v1/mail", ADMINISTRATOR, "Change the server that sends email");
pub const SILENCES: Call<(), Vec<Silence>> =
    get("/v1/silences", Anyone, "Silences: alarms that are not sent for a while")
        .scope(Scope::Lists(&[("", "instance")]));
pub const ADD_SILENCE: Call<NewSilence, Silence> =
    post("/v1/silences", OPERATOR, "Stop sending some alarms for a while").scope(Scope::Unlimited);
pub const REMOVE_SILENCE: Call<(), Vec<Silence>> =
    delete("/v1/silences/{id}", OPERATOR, "End a silence").scope(Scope::Unlimited);
