/** Text in which names stand between backticks, so that `reserve` is not read as a verb. */
export function Sentence({ text }: { text: string }) {
  const parts = text.split(/`([^`]+)`/);
  return (
    <>
      {parts.map((part, index) =>
        index % 2 === 0 ? (
          part
        ) : (
          <code key={index} class="tx-word">
            {part}
          </code>
        ),
      )}
    </>
  );
}
