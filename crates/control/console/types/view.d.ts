// What js/core/view.js works with.
declare namespace View {
  type Child = Item | string | number | false | null | undefined | Child[];
  type Key = string | number;

  interface Text {
    kind: "text";
    text: string;
    key?: undefined;
    node?: globalThis.Text;
  }
  interface Tag {
    kind: "tag";
    tag: string;
    props: Props;
    children: Item[];
    key?: Key;
    node?: Element;
  }
  interface Component {
    kind: "component";
    make: Make<any>;
    props: any;
    key?: Key;
    live?: Live;
  }
  type Item = Text | Tag | Component;

  /** Attributes and `on...` functions. `ref` gets the element once it is there. */
  interface Props {
    key?: Key;
    class?: string | (string | false | null | undefined)[];
    style?: Record<string, string | number | null | undefined>;
    ref?: (element: any) => void;
    [name: string]: any;
  }

  /** Runs once for each place where the component stands, with its first properties; what it returns draws it. */
  type Make<P> = (self: Self, first: P) => (props: P) => Child;

  interface Self {
    /** Draws it again soon. */
    refresh(): void;
    /** Runs when the component goes. */
    end(done: () => void): void;
    /** Runs after each drawing. */
    drawn(look: () => void): void;
  }
  interface Live {
    render: (props: any) => Child;
    item: Item;
    props: any;
    depth: number;
    inSvg: boolean;
    isOver: boolean;
    /** When it was drawn last. */
    round: number;
    ends: (() => void)[];
    looks: (() => void)[];
  }
}
